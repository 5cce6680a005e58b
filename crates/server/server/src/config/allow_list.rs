//! Lists of what is allowed: `--cors` and `--host-whitelist`.

use std::collections::BTreeSet;

/// The origins or host names that are allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AllowList {
    /// All of them.
    #[default]
    All,
    /// Only these.
    Only(BTreeSet<String>),
}

impl AllowList {
    /// The list that allows nothing.
    pub const NONE: Self = Self::Only(BTreeSet::new());

    /// Parses a list that is separated by commas. As in etcd, an empty list and `*` allow everything.
    pub fn parse(list: &str) -> Self {
        let names: BTreeSet<String> = list
            .split(',')
            .map(|name| name.trim().to_owned())
            .filter(|name| !name.is_empty())
            .collect();
        if names.is_empty() || names.contains("*") { Self::All } else { Self::Only(names) }
    }

    /// Whether this name is allowed.
    pub(crate) fn allows(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            // An origin that is copied from the address bar ends in a slash.
            Self::Only(names) => {
                names.iter().any(|it| it.trim_end_matches('/').eq_ignore_ascii_case(name))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_asterisk_and_an_empty_list_allow_everything() {
        for list in ["", "*", " , ", "a,*"] {
            assert_eq!(AllowList::parse(list), AllowList::All, "{list:?}");
        }
        assert!(AllowList::parse("https://Etcd.example/").allows("https://etcd.example"));
        let list = AllowList::parse("a, b");
        assert!(list.allows("a") && list.allows("b") && !list.allows("c") && !list.allows(""));
    }
}
