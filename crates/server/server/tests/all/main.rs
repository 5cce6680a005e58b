//! The server over a socket, with a single copy of the store in this process as its backend.
#![allow(unreachable_pub, clippy::unwrap_used, reason = "helpers of tests are tests")]

mod anonymous;
mod auth;
mod budget;
mod cluster;
mod connections;
mod elections;
mod evicted_values;
mod gateway;
mod growth;
mod http;
mod http2;
mod kv;
mod leader;
mod leases;
mod local_backend;
mod locks;
mod long_run;
mod maintenance;
mod range_stream;
mod request_floods;
mod slow_clients;
mod stop;
mod support;
mod threads;
mod tls;
mod tls_members;
mod watch;
mod watch_races;
