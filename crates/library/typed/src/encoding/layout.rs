//! The facts about a value that serde shows to the encoder, but that its bytes lack: the names of its structs, and their skipped fields.

use std::collections::BTreeSet;

/// The structs of one encoding.
#[derive(Default)]
pub(super) struct Layout {
    /// Each field that `skip_serializing_if` has left out somewhere.
    pub(super) skipped: Vec<&'static str>,
    /// `None` if no comparison needs the places of the structs.
    places: Option<Places>,
}

/// Each number is the offset of a struct in the encoding. Those lists are ordered by it.
#[derive(Default)]
struct Places {
    names: Vec<(usize, &'static str)>,
    skipped: Vec<(usize, &'static str)>,
    /// Each enum and unit variant. With `tag` and `content`, every variant has such a tag.
    variants: BTreeSet<(&'static str, &'static str)>,
}

impl Layout {
    pub(super) fn with_places() -> Self {
        Self { skipped: Vec::new(), places: Some(Places::default()) }
    }

    /// A struct or a variant of the type `name` begins at the offset `at`.
    #[inline]
    pub(super) fn begin(&mut self, at: usize, name: &'static str) {
        if let Some(places) = &mut self.places {
            places.names.push((at, name));
        }
    }

    #[inline]
    pub(super) fn add_variant(&mut self, name: &'static str, variant: &'static str) {
        if let Some(places) = &mut self.places {
            places.variants.insert((name, variant));
        }
    }

    /// The struct at the offset `at` leaves out `field`.
    pub(super) fn skip(&mut self, at: usize, field: &'static str) {
        if !self.skipped.contains(&field) {
            self.skipped.push(field);
        }
        if let Some(Places { skipped, .. }) = &mut self.places {
            skipped.insert(skipped.partition_point(|(earlier, _)| *earlier <= at), (at, field));
        }
    }

    /// The header at the offset `at` has got another length, which moves the later structs.
    #[cold]
    pub(super) fn move_after(&mut self, at: usize, by: isize) {
        for list in self.places.iter_mut().flat_map(|it| [&mut it.names, &mut it.skipped]) {
            for (offset, _) in list.iter_mut().rev().take_while(|(offset, _)| *offset > at) {
                *offset = offset.strict_add_signed(by);
            }
        }
    }

    /// The type of the struct at the offset `at`. It is empty with `flatten` and for a hash set, and `None` for a map or a list.
    pub(super) fn name_at(&self, at: usize) -> Option<&'static str> {
        texts_at(&self.places.as_ref()?.names, at).next()
    }

    pub(super) fn skipped_at(&self, at: usize) -> impl Iterator<Item = &'static str> {
        self.places.iter().flat_map(move |places| texts_at(&places.skipped, at))
    }

    /// The enums that have shown a unit variant with this name.
    pub(super) fn enums_with(&self, variant: &str) -> impl Iterator<Item = &'static str> {
        let variants = self.places.iter().flat_map(|places| &places.variants);
        variants.filter(move |(_, it)| *it == variant).map(|(name, _)| *name)
    }
}

/// Whether one of `fields`, which have the form `Type.field`, is this field. An empty type or `owner` fits any other.
pub(super) fn names_field(fields: &[&str], owner: &str, field: &str) -> bool {
    let mut parts = fields.iter().filter_map(|it| it.split_once('.'));
    parts.any(|(name, its_field)| {
        its_field == field && (name == owner || name.is_empty() || owner.is_empty())
    })
}

fn texts_at(list: &[(usize, &'static str)], at: usize) -> impl Iterator<Item = &'static str> {
    let from = list.partition_point(|(offset, _)| *offset < at);
    list[from..].iter().take_while(move |(offset, _)| *offset == at).map(|(_, text)| *text)
}
