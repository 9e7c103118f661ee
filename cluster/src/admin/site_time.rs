//! Whether site time may be stepped (C4). It never comes back, and the machine that asks may have the same wrong clock as
//! the nodes: so a person says what day it is.

use benteng_host::Wall;
use benteng_http::ApiError;
use benteng_http::api::rfc3339;
use benteng_meta::ids::SiteTime;
use http::StatusCode;

/// Microseconds.
const HOUR: i64 = 3_600_000_000;
/// Site time that is no further ahead than this is right.
const AHEAD_MAX: i64 = HOUR / 60;

/// Errors: 409, `today` is nowhere the day of the `clocks`, or site time is ahead of them.
pub(super) fn check_step(site_time: SiteTime, clocks: Wall, today: &str) -> Result<(), ApiError> {
    let refused = |code, text: String| Err(ApiError::new(StatusCode::CONFLICT, code, text));
    let at = |hours: i64| rfc3339(SiteTime(clocks.0.saturating_add(hours * HOUR)));
    // The first and the last time zone, and one between them.
    if ![-12, 0, 14].into_iter().any(|zone| at(zone).split('T').next() == Some(today)) {
        let text = format!(
            "the clocks say {}, and that is not the day that you named (write YYYY-MM-DD); if they are wrong, set them right first",
            at(0)
        );
        return refused("other_day", text);
    }
    if site_time.0.saturating_sub(clocks.0) > AHEAD_MAX {
        let text =
            format!("site time is {}, ahead of the clocks; it is never stepped back", rfc3339(site_time));
        return refused("time_is_ahead", text);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn c4_a_step_needs_the_day_of_the_clocks_and_goes_forward() {
        // 2026-01-01T23:00:00Z: the next morning in Baubau.
        const CLOCKS: i64 = 1_767_225_600_000_000 + 23 * HOUR;
        let check = |site_time: i64, today: &str, allowed: bool| {
            let said = check_step(SiteTime(site_time), Wall(CLOCKS), today);
            assert_eq!(said.is_ok(), allowed, "{today:?} at {site_time}: {said:?}");
        };
        check(0, "2026-01-01", true);
        check(0, "2026-01-02", true);
        check(CLOCKS + AHEAD_MAX, "2026-01-01", true);
        for other in ["2025-12-31", "2026-01-03", "2026-01", "", "today"] {
            check(0, other, false);
        }
        check(CLOCKS + HOUR, "2026-01-01", false);
    }
}
