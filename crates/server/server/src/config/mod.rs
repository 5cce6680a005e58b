//! The options of `serve`, with etcd's names. They are read from flags and `ETCD_*` environment
//! variables, of which flags take precedence, or from a configuration file alone.

mod allow_list;
mod auth;
mod command_line;
mod compaction;
mod corruption;
mod default_host;
mod file;
mod flag;
mod given;
mod help;
mod image;
mod initial;
mod logging;
#[cfg(test)]
mod manual;
mod member;
mod options;
mod tls;
mod unsupported;
mod values;
pub(crate) mod variables;
mod yaml;

#[cfg(test)]
mod tests;

pub use allow_list::AllowList;
pub use auth::{AuthConfig, TokenConfig};
pub use command_line::CommandLine;
pub use compaction::AutoCompaction;
pub use driftless_server_data::{ConfigError, Endpoint, InitialCluster, InitialMember, Url};
pub(crate) use help::help;
pub(crate) use initial::SrvDiscovery;
pub use initial::{Bootstrap, InitialOptions};
pub(crate) use logging::{LogConfig, LogFormat, LogOutput, Rotation};
pub use member::MemberConfig;
pub use tls::TlsConfig;
pub(crate) use tls::{CLIENT_OPTIONS, PEER_OPTIONS, TlsOptionNames};
pub(crate) use variables::variable_warnings;
