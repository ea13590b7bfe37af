//! UTC timestamps for audit lines and rotated files.

use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Position of the microseconds in a timestamp.
const MICROSECONDS: Range<usize> = 20..26;

/// A formatted timestamp, cached until `expire` is called.
#[derive(Default)]
pub struct Clock {
    is_cached: bool,
    /// The second that `text` represents.
    second: u64,
    /// The formatted time, such as "2026-12-20T05:23:46.123456Z".
    text: Vec<u8>,
}

impl Clock {
    pub fn expire(&mut self) {
        self.is_cached = false;
    }

    pub fn now(&mut self) -> &[u8] {
        if !self.is_cached {
            self.set(SystemTime::now());
        }
        &self.text
    }

    fn set(&mut self, time: SystemTime) {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        if since.as_secs() != self.second || self.text.is_empty() {
            self.second = since.as_secs();
            self.text = format!("{}.000000Z", format_seconds(self.second)).into_bytes();
        }
        let mut rest = since.subsec_micros();
        for digit in self.text[MICROSECONDS].iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        self.is_cached = true;
    }
}

/// Formats a time for use in a file name, such as "2026-12-20T05-23-46.123".
pub fn file_name_timestamp(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let second = format_seconds(since.as_secs()).replace(':', "-");
    format!("{second}.{:03}", since.subsec_millis())
}

/// Formats seconds since the Unix epoch, such as "2026-12-20T05:23:46".
fn format_seconds(seconds: u64) -> String {
    let (days, second) = (seconds / 86_400, seconds % 86_400);
    // This algorithm starts the year in March, so that the leap day comes last (Hinnant, "chrono-compatible low-level
    // date algorithms").
    let days = days + 719_468;
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = (month_from_march + 2) % 12 + 1;
    let year = era * 400 + year_of_era + u64::from(month <= 2);
    let (hour, minute) = (second / 3600, second / 60 % 60);
    format!(
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{:02}",
        second % 60
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_calendar_dates_and_times() {
        let text = |seconds: u64, micros: u64| {
            let mut clock = Clock::default();
            clock.set(UNIX_EPOCH + Duration::from_micros(seconds * 1_000_000 + micros));
            String::from_utf8(clock.now().to_vec()).expect("text")
        };
        assert_eq!(text(0, 0), "1970-01-01T00:00:00.000000Z");
        assert_eq!(text(951_782_400, 1), "2000-02-29T00:00:00.000001Z");
        assert_eq!(text(1_797_744_226, 123_456), "2026-12-20T05:23:46.123456Z");
        assert_eq!(text(4_107_542_399, 0), "2100-02-28T23:59:59.000000Z");
        let time = UNIX_EPOCH + Duration::from_millis(1_797_744_226_123);
        assert_eq!(file_name_timestamp(time), "2026-12-20T05-23-46.123");
    }
}
