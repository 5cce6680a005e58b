//! The service as an `App` with frozen copies. Its commands and its client are those of `on_typed`.

use crate::{Result, Settings};
use driftless::{App, Builder, Context, NodeId, Running, Typed};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Map(imbl::OrdMap<String, String>);

#[derive(Clone, Serialize, Deserialize)]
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
    let builder = Builder::new(id, "map", &settings.directory, Typed::new().with_frozen_copies());
    let builder = settings.with_intervals(builder).members(settings.peers.into_values());
    Ok(builder.listen_for_clients(settings.client_address).start()?)
}
