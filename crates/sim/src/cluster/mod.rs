//! The members, their disks and the links between them.

pub(crate) mod disk;
pub(crate) mod links;
pub(crate) mod log_work;
pub(crate) mod machine_work;
pub(crate) mod member;
pub(crate) mod process;
