//! Metrics of the process, in the text format of Prometheus.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

static RECORDER: OnceLock<PrometheusHandle> = OnceLock::new();

/// Bounds of histograms of durations, seconds: from one fsync of a fast disk to a request that is given up.
const SECONDS: &[f64] =
    &[0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0];
/// Bounds of histograms of sizes, bytes.
const BYTES: &[f64] =
    &[256.0, 1024.0, 8192.0, 65_536.0, 1_048_576.0, 4_194_304.0, 67_108_864.0, 1_073_741_824.0];
/// Samples of histograms stay in memory until they are summed up: so often, also while nobody asks for metrics.
const UPKEEP: Duration = Duration::from_secs(5);
/// Counters of which one event, or one burst, raises an alert. They are there from the start: `increase` does not see a
/// series that begins at 1 (Prometheus, "Instrumentation", "Avoid missing metrics").
const ALARMS: [&str; 9] = [
    "benteng_panics_total",
    "benteng_http_logins_refused_total",
    "benteng_kv_merged_damaged_total",
    "benteng_log_lines_lost_total",
    "benteng_objects_copies_not_authentic_total",
    "benteng_objects_dead_marks_on_live_attempts_total",
    "benteng_objects_scrub_found_total",
    "benteng_objects_scrub_segments_found_total",
    "benteng_raft_log_scrub_found_total",
];
/// Counters of rare work that the dashboard shows: as none, not as unknown.
const RARE: [&str; 3] = [
    "benteng_objects_chunks_evicted_total",
    "benteng_objects_chunks_filled_total",
    "benteng_objects_chunks_repaired_total",
];

/// Installs the recorder for the whole process; again is the same as once.
pub(crate) fn install() -> Result<()> {
    if RECORDER.get().is_some() {
        return Ok(());
    }
    let builder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), SECONDS)
        .and_then(|builder| builder.set_buckets_for_metric(Matcher::Suffix("_bytes".into()), BYTES))
        .context("the bounds of histograms are refused")?;
    let handle = builder.install_recorder().context("metrics cannot be installed")?;
    // Lost only to another thread that has just done the same.
    let _ = RECORDER.set(handle.clone());
    std::thread::Builder::new()
        .name("benteng-metrics".to_owned())
        .spawn(move || {
            loop {
                std::thread::sleep(UPKEEP);
                handle.run_upkeep();
            }
        })
        .context("no thread for the upkeep of metrics")?;
    describe();
    for name in ALARMS.into_iter().chain(RARE) {
        metrics::counter!(name).increment(0);
    }
    // So are wrong passwords and keys, under the labels that their doors give them.
    for code in ["28P01", "28000"] {
        metrics::counter!("benteng_sql_logins_refused_total", "sqlstate" => code).increment(0);
    }
    metrics::counter!("benteng_s3_requests_total", "operation" => "Unsupported", "status" => "403")
        .increment(0);
    metrics::gauge!("benteng_sql_sessions").increment(0.0);
    // No counter outlives an abort: that this changes is all that a scrape sees of one.
    metrics::gauge!("benteng_process_start_time_seconds").set(UNIX_EPOCH.elapsed().unwrap_or_default());
    Ok(())
}

/// What the metrics of this crate and of the HTTP door mean; each other crate describes its own.
fn describe() {
    metrics::describe_counter!("benteng_panics_total", "Panics since the process started.");
    metrics::describe_counter!("benteng_log_lines_lost_total", "Lines that standard error did not take.");
    metrics::describe_counter!("benteng_http_requests_total", "Requests of the HTTP door by status.");
    metrics::describe_counter!("benteng_http_panics_total", "Requests of the HTTP door that met a defect.");
    metrics::describe_counter!(
        "benteng_http_logins_refused_total",
        "Credentials that the HTTP door refused."
    );
    metrics::describe_gauge!("benteng_process_start_time_seconds", "When the process started, since 1970.");
    metrics::describe_gauge!("benteng_scrub_period_seconds", "Within which every byte is to be read again.");
    metrics::describe_counter!(
        "benteng_door_long_waits_total",
        "A connection waited 100 ms or more for its door's time."
    );
    metrics::describe_counter!(
        "benteng_door_strangers_turned_out_total",
        "A connection that had proven nobody was ended, since such ones held too much memory."
    );
    metrics::describe_counter!(
        "benteng_door_shed_total",
        "A connection was closed, since thousands waited for a seat."
    );
    metrics::describe_counter!(
        "benteng_door_proxy_headers_refused_total",
        "A proxy did not name its client."
    );
    metrics::describe_counter!("benteng_door_accept_errors_total", "A connection could not be accepted.");
    metrics::describe_gauge!("benteng_memory_resident_bytes", "What the process has in memory.");
    metrics::describe_gauge!("benteng_memory_bound_bytes", "What it is to stay under: limits.memory_mib.");
    metrics::describe_gauge!(
        "benteng_kv_cache_allowed_bytes",
        "Less than limits.kv_cache_mib near that bound."
    );
    metrics::describe_gauge!("benteng_build_info", "1, with the version as its label.");
    metrics::gauge!("benteng_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
}

/// Renders all metrics; empty before [`install`].
pub(crate) fn render() -> Arc<dyn Fn() -> String + Send + Sync> {
    Arc::new(|| RECORDER.get().map(PrometheusHandle::render).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn metrics_are_rendered_by_prometheus_conventions() {
        install().expect("the first in this process");
        install().expect("again is the same as once");
        metrics::counter!("benteng_panics_total").increment(2);
        metrics::histogram!("benteng_trial_seconds").record(0.003);
        let text = render()();
        assert!(
            text.contains("# TYPE benteng_panics_total counter") && text.contains("benteng_panics_total 2"),
            "{text}"
        );
        assert!(text.contains("benteng_trial_seconds_bucket{le=\"0.005\"} 1"), "{text}");
    }
}
