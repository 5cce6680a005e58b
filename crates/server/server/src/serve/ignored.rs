//! Detects options that a member with data ignores.

use crate::config::{MemberConfig, Url};
use driftless_etcd_api as pb;
use driftless_server_data::canonical;
use std::collections::BTreeSet;

/// The log message about the `--initial-*` options of member `own`, which has
/// data, if they differ from the current `members`.
pub(super) fn ignored_options(
    config: &MemberConfig,
    own: u64,
    members: &[pb::Member],
) -> Option<String> {
    let own = members.iter().find(|member| member.id == own)?;
    let mut ignored = Vec::new();
    let advertised = config.initial.advertise_peer_urls.as_deref();
    if let Some(text) = advertised
        && urls(text.split(',')) != Some(known_urls([own]))
    {
        ignored.push(format!("--initial-advertise-peer-urls {text}"));
    }
    if let Some(text) = &config.initial.cluster
        && urls(text.split(',').map(|part| part.split_once('=').map_or(part, |(_, url)| url)))
            != Some(known_urls(members))
    {
        ignored.push(format!("--initial-cluster {text}"));
    }
    if ignored.is_empty() {
        return None;
    }
    let member = |member: &pb::Member| format!("{}={}", member.name, member.peer_urls.join(","));
    Some(format!(
        "this member has data, so it ignores {}: it is {}, and the members are {}. To start \
         without the data or to join another cluster, choose an empty --data-dir",
        ignored.join(" and "),
        own.name,
        members.iter().map(member).collect::<Vec<_>>().join(" ")
    ))
}

/// The URLs in these texts; `None` if one is invalid.
fn urls<'a>(texts: impl Iterator<Item = &'a str>) -> Option<BTreeSet<String>> {
    let texts = texts.map(str::trim).filter(|text| !text.is_empty());
    let url = |text| Url::parse_list("initial-cluster", text).ok();
    let urls: Option<Vec<Vec<Url>>> = texts.map(url).collect();
    Some(urls?.iter().flatten().map(|url| canonical(&url.to_string())).collect())
}

fn known_urls<'a>(members: impl IntoIterator<Item = &'a pb::Member>) -> BTreeSet<String> {
    members.into_iter().flat_map(|member| &member.peer_urls).map(|url| canonical(url)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::CommandLine;

    fn ignored(arguments: &[&str]) -> Option<String> {
        let arguments = arguments.iter().map(|argument| (*argument).to_owned());
        let Ok(CommandLine::Serve(config)) = CommandLine::read(arguments, []) else {
            panic!("the options are valid")
        };
        let member = |id: u64| pb::Member {
            id,
            name: format!("m{id}"),
            peer_urls: vec![format!("http://m{id}:2380")],
            client_urls: vec![format!("http://m{id}:2379")],
            ..pb::Member::default()
        };
        ignored_options(&config, 1, &[member(1), member(2)])
    }

    #[test]
    fn ignored_options_are_listed_if_they_differ() {
        assert_eq!(ignored(&[]), None);
        let same = [
            "--name=m1",
            "--initial-cluster=m2=http://m2:2380, m1=http://m1:2380,",
            "--initial-advertise-peer-urls=http://m1:2380",
            "--initial-cluster-state=existing",
        ];
        assert_eq!(ignored(&same), None);
        let outdated = ["--name=m3", "--initial-cluster=m3=nonsense"];
        let line = ignored(&outdated).expect("they differ");
        assert!(line.contains("ignores --initial-cluster m3=nonsense: it is m1"), "{line}");
        assert!(line.contains("m1=http://m1:2380 m2=http://m2:2380"), "{line}");
    }
}
