//! The results of the checks of `/livez` and `/readyz`.

use driftless::internal::MetricsText;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The checks that have run, by their page and their name.
#[derive(Debug, Default)]
pub(crate) struct HealthChecks(Mutex<BTreeMap<(&'static str, &'static str), Results>>);

#[derive(Debug, Default)]
struct Results {
    last_has_passed: bool,
    passed: u64,
    failed: u64,
}

impl HealthChecks {
    pub(crate) fn add(&self, page: &'static str, name: &'static str, has_passed: bool) {
        let mut checks = self.0.lock();
        let results = checks.entry((page, name)).or_default();
        results.last_has_passed = has_passed;
        results.passed += u64::from(has_passed);
        results.failed += u64::from(!has_passed);
    }

    /// Adds the results to the text of `/metrics`.
    pub(super) fn write(&self, text: &mut MetricsText) {
        let checks = self.0.lock();
        let metric = "etcd_server_healthcheck";
        text.head(metric, "gauge", "1 if this check of /livez or /readyz passed when it last ran.");
        for ((page, name), results) in checks.iter() {
            let labels = format!("name=\"{name}\",type=\"{page}\"");
            text.sample(metric, &labels, u8::from(results.last_has_passed));
        }

        let metric = "etcd_server_healthchecks_total";
        text.head(metric, "counter", "Runs of the checks of /livez and /readyz.");
        for ((page, name), results) in checks.iter() {
            for (status, count) in [("success", results.passed), ("error", results.failed)] {
                let labels = format!("name=\"{name}\",status=\"{status}\",type=\"{page}\"");
                text.sample(metric, &labels, count);
            }
        }
    }
}
