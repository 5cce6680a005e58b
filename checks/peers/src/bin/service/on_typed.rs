//! The service as an `App`.

use crate::{Result, Settings};
use driftless::{App, Builder, Client, Context, NodeId, Running, Typed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Default, Serialize, Deserialize)]
pub struct Map(BTreeMap<String, String>);

#[derive(Serialize, Deserialize)]
pub struct Set {
    key: String,
    value: String,
}

impl App for Map {
    type Command = Set;
    type Reply = Option<String>;

    fn apply(&mut self, Set { key, value }: Set, _: &mut Context<Self>) -> Option<String> {
        self.0.insert(key, value)
    }
}

pub fn start(settings: Settings) -> Result<Running<Typed<Map>>> {
    let id = NodeId(settings.id);
    let builder = Builder::new(id, "map", &settings.directory, Typed::new());
    let builder = settings.with_intervals(builder).members(settings.peers.into_values());
    Ok(builder.listen_for_clients(settings.client_address).start()?)
}

pub async fn connect(addresses: Vec<String>) -> Result<Client<Map>> {
    Ok(Client::connect("map", addresses.join(",")).await?)
}

pub async fn set(client: &Client<Map>, key: String, value: String) -> Result<Option<String>> {
    Ok(client.call(Set { key, value }).await?)
}
