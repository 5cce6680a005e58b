//! A member on hiqlite. The program `sqlite` starts it.

#[path = "../../src/bin/sqlite/member.rs"]
mod member;
mod with_hiqlite;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [_, system, id, peers, clients, _] = &arguments[..] else {
        return eprintln!("the program `sqlite` starts this one");
    };
    let id = id.parse().expect("a number");
    let start = with_hiqlite::start(id, peers.clone(), clients.clone(), system != "hiqlite");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    member::answer(&runtime, with_hiqlite::Starting::new(runtime.spawn(start)));
}
