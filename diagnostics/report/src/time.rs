//! Formats measured times.

use std::fmt;

use minikafka_model::Mono;

/// The milliseconds from `from` to `to`, or 0 if `from` is later.
pub fn ms_between(from: Mono, to: Mono) -> u64 {
    to.since(from).as_millis() as u64
}

/// A time in milliseconds, which is shown in the unit that a person would choose.
#[derive(Debug, Clone, Copy)]
pub struct Elapsed(pub u64);

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0 / 1000;
        let minutes = seconds / 60;
        // The unit changes at two minutes, two hours and two days.
        match seconds {
            0 => write!(f, "{} ms", self.0),
            1..120 => write!(f, "{:.1} s", self.0 as f64 / 1000.0),
            120..7200 => write!(f, "{minutes} min {} s", seconds % 60),
            7200..172_800 => write!(f, "{} h {} min", minutes / 60, minutes % 60),
            _ => write!(f, "{} d {} h", minutes / 1440, minutes / 60 % 24),
        }
    }
}

impl Elapsed {
    /// Formats the time with Chinese units.
    pub fn zh(self) -> String {
        let english = self.to_string();
        let words = english.split(' ').map(|word| match word {
            "ms" => "毫秒",
            "s" => "秒",
            "min" => "分",
            "h" => "小时",
            "d" => "天",
            number => number,
        });
        Vec::from_iter(words).join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_grows_with_the_time() {
        let shown = [999, 21_189, 277_275, 9_000_000, 604_799_000].map(|ms| Elapsed(ms).to_string());
        assert_eq!(shown, ["999 ms", "21.2 s", "4 min 37 s", "2 h 30 min", "6 d 23 h"]);
    }
}
