//! From a stored object to the bytes that a sidecar gets, which must equal upstream's. Start reading at `object`.

pub mod frame;
pub mod go_encoder;
pub mod go_json;
pub mod object;
pub mod policy;
pub mod raw_json;
pub mod template;
