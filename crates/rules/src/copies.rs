//! Files may define an object several times: for each environment, or in each sample of a repository.
//!
//! Every copy is checked. The objects of one folder are judged together, in a view of the inventory that has the
//! nearest copy of every other object.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use crate::inventory::{Entry, Inventory};
use crate::object::Object;

/// Limit of the objects in all views together.
const MAX_VIEWED: usize = 2_000_000;

/// Objects that are judged in one view.
pub struct Turn<'a> {
    pub objects: Vec<&'a Object>,
    /// `None` past the limit.
    pub view: Option<Inventory>,
}

/// The objects of files, by folder. A folder with several copies of an object has a turn for each.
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

/// The folder's own copy with the number `round`, or else the last of the nearest ones.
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
