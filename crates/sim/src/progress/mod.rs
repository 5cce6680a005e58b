//! The three rules of progress that a simulated cluster must keep.
//!
//! 1. **With default options, a healthy majority serves within fifteen election timeouts**, whatever the other
//!    members do. [`majority`](crate::majority) checks that.
//! 2. **With any options, a working majority serves in the end**, even if it is slow and the others have failed.
//!    It also completes the requests of the operator, and keeps its leader. [`outage`](crate::outage) checks that.
//! 3. **Once all faults have ended, everything ends**: each request, each operation, and each difference between
//!    the members. [`checks`](crate::checks) has these last phases.
//!
//! [`deadline`] has all time limits, and [`Allowance`](crate::Allowance) all exceptions. [`working`] decides which
//! members the second rule binds, and [`excuses`] which missed deadlines are forgiven.

pub(crate) mod deadline;
pub(crate) mod excuses;
pub(crate) mod hand_over;
pub(crate) mod working;
