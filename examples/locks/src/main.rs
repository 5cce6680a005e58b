//! Locks that expire, and survive the failure of any one of three processes.
use driftless::{App, Builder, Client, Context, NodeId, Typed};
use serde::{Deserialize, Serialize};
use std::{collections::HashMap, env, error::Error, time::Duration};

#[derive(Default, Serialize, Deserialize)]
struct Locks {
    held: HashMap<String, u64>,
    last_token: u64,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Take { name: String, ttl: Duration },
    Release { name: String, token: u64 },
}

impl App for Locks {
    type Command = Command;
    type Reply = Option<u64>; // The fencing token, if the command has had an effect.

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> Option<u64> {
        match command {
            Command::Take { name, ttl } if !self.held.contains_key(&name) => {
                self.last_token += 1;
                self.held.insert(name.clone(), self.last_token);
                context.after(ttl, Command::Release { name, token: self.last_token });
                Some(self.last_token)
            }
            Command::Release { name, token } if self.held.get(&name) == Some(&token) => {
                self.held.remove(&name)
            }
            _ => None,
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let usage = "serve ADDRESS PEER,... ID | take ADDRESS NAME SECS | release ADDRESS NAME TOKEN";
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [verb, address, name, number] = arguments.try_into().or(Err(usage))?;
    let number = number.parse()?;
    let command = match verb.as_str() {
        "serve" => {
            let (machine, directory) = (Typed::<Locks>::new(), format!("locks-{number}"));
            let member = Builder::new(NodeId(number), "locks", directory, machine);
            let member = member.members(name.split(',')).listen_for_clients(address).start()?;
            return Ok(member.run_until_signal().await?);
        }
        "take" => Command::Take { name, ttl: Duration::from_secs(number) },
        "release" => Command::Release { name, token: number },
        _ => return Err(usage.into()),
    };
    let locks = Client::<Locks>::connect("locks", address).await?;
    println!("{}", locks.call(command).await?.ok_or("the lock has another holder, or none")?);
    Ok(())
}
