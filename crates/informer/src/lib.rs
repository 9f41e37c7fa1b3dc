//! Follows collections of Kubernetes objects: reports first the complete list and then every change, and recovers from
//! failures of the API server.
//!
//! An [`Informer`] requests lists and watches of a [`Collection`] and passes each [`Event`] to the caller. It keeps no
//! cache. The pure module `schedule` decides about the next request and the pause before it. [`WatchHealth`] can be
//! read at any time. A [`ReadCache`] uses informers to avoid repeated reads of named objects.
//!
//! This replaces the `watcher` of kube-runtime, which
//!
//! - reopens a watch that ended without a pause, so that a server that ends watches at once gets thousands of
//!   requests a second;
//! - counts the start of each list as a success, which resets its own backoff;
//! - hangs if a list or watch is never answered;
//! - does not fall back to lists if watching is forbidden.
//!
//! ```
//! use informer::{Collection, Event, Informer, Object};
//! use k8s_openapi::api::core::v1::Pod;
//! use kube::api::ApiResource;
//!
//! async fn follow_pods(client: kube::Client, stop: runtime::CancellationToken) {
//!     let pods = Collection::new(&ApiResource::erase::<Pod>(&())).in_namespace(Some("shop")).metadata_only();
//!     let name = |pod: &Object<'_>| Some(pod.key.name.clone());
//!     let print = |event| match event {
//!         Event::Reset(names) => println!("all pods: {names:?}"),
//!         Event::Apply(name) => println!("{name} is new or has changed"),
//!         Event::Delete(key) => println!("{} is gone", key.name),
//!         Event::Absent => println!("this cluster has no such resource"),
//!     };
//!     Informer::new(client, pods).run(name, print, stop).await;
//! }
//! ```

mod collection;
mod discovery;
mod failure;
mod health;
mod informer;
mod listing;
mod read_cache;
mod schedule;

pub use collection::{Collection, Key, Object};
pub use failure::is_missing;
pub use health::{Counts, State, WatchHealth};
pub use informer::{Event, Informer};
pub use listing::{ListError, list};
pub use read_cache::ReadCache;
