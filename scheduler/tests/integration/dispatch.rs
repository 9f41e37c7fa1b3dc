//! Jobs from their request to their last delivery: behaviours that sidecars rely on, one test for each.

mod delivery;
mod failures;
mod hostile;
mod leaders;
mod limits;
mod model;
mod store;
mod ticks;
mod tracker;
mod turns;
mod windows;
