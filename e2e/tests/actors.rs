//! Placement of actors with real sidecars, by placement or by the scheduler.

pub mod compat_actors;
pub mod compat_one_owner;
pub mod compat_scheduler_placement;
pub mod place_actors;
