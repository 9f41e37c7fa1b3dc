//! Limits `dapr.io/actors-disseminate-timeout`, which is also the duration of a sidecar's lease on its actors.
//! Placement cannot see that duration, so it would move the actors of a sidecar with a longer one while that sidecar
//! still runs them.

use literals::duration::GoDuration;

use super::annotations::DISSEMINATE_TIMEOUT;
use super::finding::{Effect, PodFinding, Problem, quoted};
use super::pod::Pod;

/// Lowers the pod's annotation to `max`, and returns a warning if it was longer.
pub fn limit(pod: &mut Pod, max: GoDuration) -> Option<PodFinding> {
    let value = pod.metadata.annotations.get_mut(DISSEMINATE_TIMEOUT.key)?;
    if value.parse::<GoDuration>().ok()?.to_std() <= max.to_std() {
        return None;
    }
    let found = quoted(&std::mem::replace(value, max.to_string()));
    let what = format!("{found} is longer than global.actors.maxLeaseDuration");
    Some(PodFinding::new(DISSEMINATE_TIMEOUT.key, Problem::Conflict { what }, Effect::ReadAs(max.to_string())))
}
