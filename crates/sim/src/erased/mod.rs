//! Hides the types of a state machine and its workload from the rest of the simulator.
//!
//! Generic code is compiled in each package that uses it, once for each state machine. Behind these
//! types, the simulator is compiled once, with the optimisation of its own package.

mod machine;
mod remote_app;
mod workload;
mod workloads;

pub(crate) use machine::{AnyReader, downcast};
pub(crate) use remote_app::RemoteApp;
pub(crate) use workload::{AnyHistory, AnyWorkload, InputId, OutputId, erase_workload};
pub(crate) use workloads::{GroupWorkload, Workloads};
