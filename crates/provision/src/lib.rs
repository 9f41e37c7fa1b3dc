//! Installs and runs the programs that releases and tests need. No service uses this.
//!
//! ```no_run
//! use provision::{cache::Cache, command::output, conda::HELM};
//!
//! let helm = HELM.install(&Cache::of_user()?)?.join("helm");
//! println!("{}", output(std::process::Command::new(helm).arg("version"))?);
//! # anyhow::Ok(())
//! ```

#![allow(missing_docs, reason = "only this repository's programs and tests use this library")]

pub mod cache;
pub mod command;
pub mod conda;
pub mod packages;
pub mod progress;
pub mod retry;
