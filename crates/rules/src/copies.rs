//! Handles objects that several files define, such as once for each environment, or in each sample of a repository.
//!
//! Every copy is checked. The objects of one folder are checked together, against a *view* of the inventory in which
//! each object is represented by the copy that is nearest to that folder in the directory tree.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use crate::inventory::{Entry, Inventory};
use crate::object::Object;

/// Max number of objects in all views together. Each view is a clone of the inventory, so this bounds the total work.
const MAX_VIEWED: usize = 2_000_000;

/// A batch of objects from one folder, and the view of the inventory against which they are checked.
pub struct Turn<'a> {
    pub objects: Vec<&'a Object>,
    /// `None` once `MAX_VIEWED` is reached. The objects then get only the checks that need no other object.
    pub view: Option<Inventory>,
}

/// Groups the objects that come from files into batches, one for each folder. If a folder has several copies of an
/// object, its second copy goes into a second batch, and so on.
pub fn turns(inventory: &Inventory) -> impl Iterator<Item = Turn<'_>> {
    let mut turns = BTreeMap::<_, Vec<&Object>>::new();
    for entry in inventory.entries() {
        let mut counts = BTreeMap::<_, usize>::new();
        for (folder, object) in entry.copies().filter_map(|object| Some((object.folder()?, object))) {
            let count = counts.entry(folder).or_default();
            turns.entry((*count, folder)).or_default().push(object);
            *count += 1;
        }
    }
    let views = MAX_VIEWED / inventory.copies().count().max(1);
    let has_alternatives = inventory.entries().any(|entry| {
        entry.earlier.iter().any(|copy| copy.folder() != entry.object.folder() && copy.json() != entry.object.json())
    });
    turns.into_iter().enumerate().map(move |(number, ((round, folder), objects))| {
        let focus = Some(folder).filter(|_| has_alternatives);
        let view = (number < views).then(|| inventory.view(focus, |entry| nearest_copy(entry, folder, round)));
        Turn { objects, view }
    })
}

/// Selects the copy that represents `entry` in the view for `folder`: the folder's own copy with the index `round`, or
/// else the last of the copies whose folder shares the longest path prefix with it.
fn nearest_copy(entry: &Entry, folder: &Path, round: usize) -> Entry {
    let closeness = |object: &Object| {
        let other = object.folder().unwrap_or(folder);
        (other == folder, other.components().zip(folder.components()).take_while(|(a, b)| a == b).count())
    };
    let copies = || entry.copies().enumerate();
    let own = copies().filter(|(_, object)| object.folder() == Some(folder)).nth(round);
    let (at, object) =
        own.or_else(|| copies().max_by_key(|(_, object)| closeness(object))).unwrap_or((0, &entry.object));
    let earlier = entry.earlier[..at].last().map(Arc::clone).into_iter().collect();
    Entry { object: Arc::clone(object), earlier, stored: entry.stored.clone() }
}
