//! The rules for the fields of each certificate in a path, as Go's `crypto/x509` applies them. The
//! sections are those of RFC 5280.

use crate::certificate::{Certificate, Usage};
use crate::refusal::{Flaw, Refusal};
use rustls::pki_types::{CertificateDer, DnsName, UnixTime};
use std::collections::HashSet;
use x509_parser::asn1_rs::{Oid, oid};
use x509_parser::oid_registry as id;
use x509_parser::prelude::{GeneralName, NameConstraints, ParsedExtension, X509Extension};

/// Section 4.2.1.4.
const ANY_POLICY: Oid<'static> = oid!(2.5.29.32.0);

/// The extensions that Go reads. Others are ignored, unless they are critical.
const KNOWN: [Oid<'static>; 13] = [
    id::OID_PKIX_AUTHORITY_INFO_ACCESS,
    id::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER,
    id::OID_X509_EXT_BASIC_CONSTRAINTS,
    id::OID_X509_EXT_CERTIFICATE_POLICIES,
    id::OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
    id::OID_X509_EXT_EXTENDED_KEY_USAGE,
    id::OID_X509_EXT_INHIBIT_ANY_POLICY,
    id::OID_X509_EXT_KEY_USAGE,
    id::OID_X509_EXT_NAME_CONSTRAINTS,
    id::OID_X509_EXT_POLICY_CONSTRAINTS,
    id::OID_X509_EXT_POLICY_MAPPINGS,
    id::OID_X509_EXT_SUBJECT_ALT_NAME,
    id::OID_X509_EXT_SUBJECT_KEY_IDENTIFIER,
];

/// Checks a path that begins with the leaf and ends with a trusted certificate.
pub(super) fn check(
    path: &[&CertificateDer<'_>],
    usage: Usage,
    now: UnixTime,
) -> Result<(), Refusal> {
    let path = path.iter().map(|der| Certificate::parse(der).ok_or(Refusal::Invalid));
    let path = path.collect::<Result<Vec<_>, _>>()?;
    for (depth, certificate) in path.iter().enumerate() {
        check_at(&path, depth, usage, now).map_err(|flaw| {
            let issuer = (depth > 0).then(|| certificate.0.subject().to_string());
            Refusal::Path { issuer, flaw }
        })?;
    }
    Ok(())
}

fn check_at(
    path: &[Certificate<'_>],
    depth: usize,
    usage: Usage,
    now: UnixTime,
) -> Result<(), Flaw> {
    let certificate = &path[depth];
    require(is_well_formed(certificate), Flaw::Malformed)?;
    let mut critical = certificate.0.extensions().iter().filter(|extension| extension.critical);
    require(critical.all(is_understood), Flaw::CriticalExtension)?;
    let (validity, now) = (certificate.0.validity(), now.as_secs().cast_signed());
    require(validity.not_before.timestamp() <= now, Flaw::NotValidYet)?;
    require(now <= validity.not_after.timestamp(), Flaw::Expired)?;
    // Section 4.2.1.12. The extended key usage of an issuer limits that of its certificates.
    if let Some(usages) = certificate.0.extended_key_usage().map_err(|_| Flaw::Malformed)? {
        let is_listed = match usage {
            Usage::Server => usages.value.server_auth,
            Usage::Client => usages.value.client_auth,
        };
        require(is_listed || usages.value.any, Flaw::ExtendedKeyUsage)?;
    }
    if let Some(intermediates_below) = depth.checked_sub(1) {
        check_issuer(certificate, intermediates_below)?;
    }
    let mut above = path[depth + 1..].iter().flat_map(extensions);
    if above.any(|extension| matches!(extension, ParsedExtension::NameConstraints(_))) {
        require(names(certificate).all(is_comparable), Flaw::UncheckableName)?;
    }
    // The policies of the trusted certificate do not count (section 6.1).
    let untrusted = &path[..path.len() - 1];
    if depth < untrusted.len() { check_policies(untrusted, depth) } else { Ok(()) }
}

/// Why certificates of this trusted authority can be refused although Go accepts them.
pub(super) fn difference_from_go(authority: &Certificate<'_>) -> Option<&'static str> {
    let is_evaluated = |name| matches!(name, &GeneralName::DNSName(_) | &GeneralName::IPAddress(_));
    let constrains_other_names = extensions(authority).any(|extension| {
        matches!(extension, ParsedExtension::NameConstraints(it) if !bases(it).all(is_evaluated))
    });
    if authority.has_short_key() {
        Some("has an RSA key of fewer than 2048 bits, so its certificates are refused")
    } else if constrains_other_names {
        Some(
            "constrains other names than DNS and IP, so its certificates with such names are refused",
        )
    } else {
        None
    }
}

/// Whether Go parses a certificate (sections 4.1.2.2 and 4.2).
pub(super) fn is_well_formed(certificate: &Certificate<'_>) -> bool {
    let is_valid = |extension: &X509Extension<'_>| match extension.parsed_extension() {
        ParsedExtension::ParseError { .. } => !KNOWN.contains(&extension.oid),
        ParsedExtension::AuthorityKeyIdentifier(_)
        | ParsedExtension::SubjectKeyIdentifier(_)
        | ParsedExtension::AuthorityInfoAccess(_) => !extension.critical,
        ParsedExtension::SubjectAlternativeName(names) => {
            names.general_names.iter().all(is_valid_name)
        }
        ParsedExtension::NameConstraints(constraints) => {
            bases(constraints).next().is_some() && bases(constraints).all(is_valid_name)
        }
        _ => true,
    };
    let mut seen = HashSet::new();
    certificate.serial_number().first().is_some_and(|sign| *sign < 0x80)
        && (certificate.is_version_3()
            || certificate.0.version().0 < 2 && certificate.0.extensions().is_empty())
        && certificate.hosts().is_some()
        && certificate.0.extensions().iter().all(|it| seen.insert(&it.oid) && is_valid(it))
}

fn is_valid_name(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => {
            text.is_ascii()
        }
        _ => true,
    }
}

/// Whether an extension may be critical (section 4.2).
fn is_understood(extension: &X509Extension<'_>) -> bool {
    let is_supported = |name: &GeneralName<'_>| {
        use GeneralName::{DNSName, IPAddress, RFC822Name, URI};
        matches!(name, DNSName(_) | IPAddress(_) | RFC822Name(_) | URI(_))
    };
    match extension.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(names) => {
            names.general_names.iter().any(is_supported)
        }
        ParsedExtension::NameConstraints(constraints) => bases(constraints).all(is_supported),
        _ => KNOWN.contains(&extension.oid),
    }
}

/// Section 6.1.4, (k) to (n).
fn check_issuer(issuer: &Certificate<'_>, intermediates_below: usize) -> Result<(), Flaw> {
    match issuer.0.basic_constraints().map_err(|_| Flaw::Malformed)? {
        Some(constraints) => {
            require(constraints.value.ca, Flaw::NoAuthority)?;
            let max = constraints.value.path_len_constraint.unwrap_or(u32::MAX);
            require(intermediates_below <= max as usize, Flaw::PathLength)?;
        }
        // Earlier versions have no extensions. `webpki` accepts them only as trusted certificates.
        None => require(!issuer.is_version_3(), Flaw::NoAuthority)?,
    }
    let usage = issuer.0.key_usage().map_err(|_| Flaw::Malformed)?;
    require(usage.is_none_or(|usage| usage.value.key_cert_sign()), Flaw::KeyUsage)
}

/// A strict subset of what sections 6.1.3 to 6.1.5 accept: if a certificate requires an explicit policy,
/// all certificates must name the same one, and none may map it.
fn check_policies(untrusted: &[Certificate<'_>], depth: usize) -> Result<(), Flaw> {
    let has_common_policy = || {
        let mut all = untrusted.iter().flat_map(extensions);
        let is_common = |policy| untrusted.iter().all(|it| policies(it).any(|own| own == policy));
        !all.any(|extension| matches!(extension, ParsedExtension::PolicyMappings(_)))
            && policies(&untrusted[0]).any(|policy| *policy != ANY_POLICY && is_common(policy))
    };
    let is_satisfied = |extension: &ParsedExtension<'_>| match extension {
        // The number is how many further certificates may follow without a policy.
        ParsedExtension::PolicyConstraints(constraints) => {
            let skipped = constraints.require_explicit_policy;
            skipped.is_none_or(|skipped| skipped as usize > depth) || has_common_policy()
        }
        ParsedExtension::PolicyMappings(list) => list.mappings.iter().all(|mapping| {
            mapping.issuer_domain_policy != ANY_POLICY
                && mapping.subject_domain_policy != ANY_POLICY
        }),
        _ => true,
    };
    require(extensions(&untrusted[depth]).all(is_satisfied), Flaw::Policy)
}

/// Section 4.2.1.10. Below any name constraint, Go refuses each name without a valid host name, also if
/// only other kinds of names are constrained.
fn is_comparable(name: &GeneralName<'_>) -> bool {
    let host = match name {
        GeneralName::DNSName(name) => Some(name.strip_prefix("*.").unwrap_or(name)),
        GeneralName::RFC822Name(address) => {
            address.split_once('@').filter(|(user, _)| !user.is_empty()).map(|(_, host)| host)
        }
        GeneralName::URI(uri) => uri.split_once("://").and_then(|(_, rest)| {
            rest.split(['/', '?', '#']).next()?.rsplit('@').next()?.split(':').next()
        }),
        _ => return true,
    };
    host.is_some_and(|host| !host.ends_with('.') && DnsName::try_from(host).is_ok())
}

fn extensions<'a>(of: &'a Certificate<'a>) -> impl Iterator<Item = &'a ParsedExtension<'a>> {
    of.0.extensions().iter().map(X509Extension::parsed_extension)
}

fn names<'a>(of: &'a Certificate<'a>) -> impl Iterator<Item = &'a GeneralName<'a>> {
    extensions(of).flat_map(|extension| match extension {
        ParsedExtension::SubjectAlternativeName(names) => &names.general_names[..],
        _ => &[],
    })
}

fn bases<'a>(of: &'a NameConstraints<'a>) -> impl Iterator<Item = &'a GeneralName<'a>> {
    of.permitted_subtrees.iter().chain(&of.excluded_subtrees).flatten().map(|subtree| &subtree.base)
}

fn policies<'a>(of: &'a Certificate<'a>) -> impl Iterator<Item = &'a Oid<'a>> {
    let lists = extensions(of).flat_map(|extension| match extension {
        ParsedExtension::CertificatePolicies(policies) => &policies[..],
        _ => &[],
    });
    lists.map(|policy| &policy.policy_id)
}

fn require(holds: bool, flaw: Flaw) -> Result<(), Flaw> {
    if holds { Ok(()) } else { Err(flaw) }
}
