//! Clients in other processes, and the port at which a member serves them. Both take bytes and the
//! time, and return bytes, so that `driftless` drives them with sockets and the simulator without.

pub(crate) mod caller;
mod home;
pub(crate) mod hosts;
mod link;
pub(crate) mod port;
pub(crate) mod request_id;
pub(crate) mod route;
mod window;
pub mod wire;
