//! Loads YAML, and expands merge keys (`<<: *anchor`) as etcd's library does (`decode.go` of
//! `go.yaml.in/yaml/v2`).
//!
//! etcd's parser is a port of libyaml. The Rust port `libyaml-safer` 0.3 panics on a file that ends within a block
//! scalar, and refuses an anchor that is defined again. So this module adapts `saphyr` instead.

use saphyr::{Mapping, ScalarStyle, Yaml, YamlLoader};
use saphyr_parser::{Event, Parser, ScanError, Span, SpannedEventReceiver, Tag};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The handle of the tags that [`Loader`] gives to merge keys.
const MERGE_HANDLE: &str = "<<";

/// The errors for a space that our parser requires, and etcd's does not. The first two occur only inside
/// brackets, where indentation has no meaning. The parser has no error codes.
const MISSING_SPACE: [&str; 4] = [
    "invalid indentation",
    "invalid indentation in flow construct",
    "':' must be followed by a valid YAML whitespace",
    "comments must be separated from other tokens by whitespace",
];
const ADDED_SPACES_MAX: usize = 1000;

/// A key of a map, and its value.
pub(super) type Entry<'y> = (&'y Yaml<'y>, &'y Yaml<'y>);

/// The value of a merge key is neither a map nor a list of maps.
pub(super) struct InvalidMerge;

/// The first document of `text`, with unparsed scalars. The library limits the expansion of aliases.
pub(super) fn load(text: &str) -> Result<Option<Yaml<'_>>, ScanError> {
    let mut loader = Loader(YamlLoader::default());
    loader.0.early_parse(false);
    loader.0.allow_duplicate_keys(true);
    Parser::new_from_str(text).load(&mut loader, false)?;
    match loader.0.error() {
        Some(error) => Err(error.clone()),
        None => Ok(loader.0.into_documents().into_iter().next()),
    }
}

/// Adds the spaces that only our parser requires, such as before a `]` at the start of a line.
pub(super) fn with_required_spaces(text: &str) -> Result<String, ScanError> {
    let mut spaced = text.to_owned();
    for _ in 0..ADDED_SPACES_MAX {
        let Err(error) = load(&spaced) else { return Ok(spaced) };
        let lacks_space = MISSING_SPACE.contains(&error.info());
        let place = spaced.char_indices().nth(error.marker().index()).filter(|_| lacks_space);
        spaced.insert(place.ok_or(error)?.0, ' ');
    }
    Ok(spaced)
}

/// The tag of a value, if it gives etcd another text than [`text_of`] returns.
pub(super) fn unsupported_tag<'y>(value: &'y Yaml<'_>) -> Option<&'y str> {
    let Yaml::Representation(text, _, Some(tag)) = value else { return None };
    let differs = tag.suffix == "binary" || tag.suffix == "str" && text_of(value) != Some(&**text);
    (differs && tag.is_yaml_core_schema()).then_some(tag.suffix.as_str())
}

/// The text of a scalar, which is empty for null. `None` for lists and maps.
pub(super) fn text_of<'y>(value: &'y Yaml<'_>) -> Option<&'y str> {
    match value {
        Yaml::Representation(text, ScalarStyle::Plain, _)
            if matches!(&**text, "~" | "null" | "Null" | "NULL") =>
        {
            Some("")
        }
        Yaml::Representation(text, ..) => Some(text),
        Yaml::Tagged(_, value) => text_of(value),
        _ => None,
    }
}

/// The entries of a map without its merge keys.
pub(super) fn explicit_entries<'y>(map: &'y Mapping<'y>) -> Vec<Entry<'y>> {
    map.iter().filter(|(key, _)| !is_merge_key(key)).collect()
}

/// The entries of a map with its merge keys expanded in place. The last entry of each key remains.
pub(super) fn merged_entries<'y>(map: &'y Mapping<'y>) -> Result<Vec<Entry<'y>>, InvalidMerge> {
    let mut entries = Vec::new();
    expand(map, &mut entries)?;
    let mut seen = BTreeSet::new();
    entries.reverse();
    entries.retain(|&(key, _)| seen.insert(text_of(key)));
    entries.reverse();
    Ok(entries)
}

fn expand<'y>(map: &'y Mapping<'y>, entries: &mut Vec<Entry<'y>>) -> Result<(), InvalidMerge> {
    for (key, value) in map {
        if !is_merge_key(key) {
            entries.push((key, value));
            continue;
        }
        let sources = match untagged(value) {
            Yaml::Sequence(sources) => sources.as_slice(),
            source => std::slice::from_ref(source),
        };
        // The first map of a list takes precedence.
        for source in sources.iter().rev() {
            let Yaml::Mapping(source) = untagged(source) else { return Err(InvalidMerge) };
            expand(source, entries)?;
        }
    }
    Ok(())
}

pub(super) fn untagged<'y>(value: &'y Yaml<'y>) -> &'y Yaml<'y> {
    match value {
        Yaml::Tagged(_, value) => value,
        value => value,
    }
}

fn is_merge_key(key: &Yaml<'_>) -> bool {
    matches!(key, Yaml::Representation(_, _, Some(tag)) if tag.handle == MERGE_HANDLE)
}

/// Tags each merge key with its position. Otherwise a map would keep only its last merge key.
struct Loader<'y>(YamlLoader<'y, Yaml<'y>>);

impl<'y> SpannedEventReceiver<'y> for Loader<'y> {
    fn on_event(&mut self, mut event: Event<'y>, span: Span) {
        if let Event::Scalar(text, style, _, tag) = &mut event
            && *text == "<<"
            && tag.as_deref().map_or(*style == ScalarStyle::Plain, allows_merge)
        {
            let position = span.start.index().to_string();
            *tag = Some(Cow::Owned(Tag { handle: MERGE_HANDLE.to_owned(), suffix: position }));
        }
        self.0.on_event(event, span);
    }
}

/// Whether `<<` with this tag is a merge key.
fn allows_merge(tag: &Tag) -> bool {
    matches!(format!("{}{}", tag.handle, tag.suffix).as_str(), "!" | "tag:yaml.org,2002:merge")
}
