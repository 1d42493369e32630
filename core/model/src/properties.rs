//! Reads and writes Java's `.properties` format.

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the line number, key and value of every setting, in order.
///
/// The syntax is that of `java.util.Properties.load`, in which every line is valid: a key alone has an empty
/// value. Trailing whitespace is removed from values, as Kafka does.
pub fn parse(text: &str) -> Vec<(usize, String, String)> {
    let mut settings = Vec::new();
    // Concatenating files leaves byte order marks at the start of later lines.
    let mut lines = text
        .lines()
        .flat_map(|line| line.split('\r'))
        .map(|line| line.trim_start_matches(BYTE_ORDER_MARK).trim_start())
        .enumerate();
    while let Some((index, mut line)) = lines.next() {
        if line.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = String::new();
        while is_continued(line) {
            joined.push_str(&line[..line.len() - 1]);
            line = lines.next().map_or("", |(_, next)| next);
        }
        joined.push_str(line);
        if !joined.is_empty() {
            let (key, value) = split(&joined);
            settings.push((index + 1, unescape(key), unescape(value).trim_end().to_owned()));
        }
    }
    settings
}

/// Formats settings for [`parse`]. Values are escaped to ASCII, because Java reads `.properties` files as
/// Latin-1. Keys are written as they are.
pub fn format<'a>(settings: impl IntoIterator<Item = &'a (String, String)>) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => r"\\".to_owned(),
        Ok(b'\n') => r"\n".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let line = |(key, value): &(String, String)| {
        format!("{key}={}\n", value.encode_utf16().map(escape).collect::<String>())
    };
    settings.into_iter().map(line).collect()
}

/// Whether the line ends with an unescaped backslash.
fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a line into key and value at the first unescaped `=`, `:` or whitespace.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let separates = !escaped && (c == '=' || c == ':' || c.is_whitespace());
        escaped = !escaped && c == '\\';
        separates
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start();
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start())
}

/// Replaces the backslash escapes of a key or value. An invalid `\u` escape becomes U+FFFD.
fn unescape(text: &str) -> String {
    // Built as UTF-16 because two `\u` escapes can form a surrogate pair.
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(mut c) = chars.next() {
        if c == '\\' {
            c = match chars.next() {
                Some('n') => '\n',
                Some('t') => '\t',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some('u') => {
                    let digits: String = chars.by_ref().take(4).collect();
                    units.push(u16::from_str_radix(&digits, 16).unwrap_or(0xfffd));
                    continue;
                }
                Some(other) => other,
                None => break,
            };
        }
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> Vec<String> {
        let parsed = parse(text);
        parsed.iter().map(|(line, key, value)| format!("{line}|{key}|{value}")).collect()
    }

    #[test]
    fn java_syntax_is_parsed_with_every_line_ending() {
        let text = "# comment\\\n! another\n\n  a = 1 \nb:2\nc\t3\nlong=x,\\\n   y,\\\n   z\n\
            path=C\\:\\\\data\\\\\nd\nu\\ v=\\u0041\\=\\ud83d\\ude00\n\u{feff}last==\\";
        let expected = [
            "4|a|1",
            "5|b|2",
            "6|c|3",
            "7|long|x,y,z",
            "10|path|C:\\data\\",
            "11|d|",
            "12|u v|A=\u{1f600}",
            "13|last|=",
        ];
        for ending in ["\n", "\r\n", "\r"] {
            assert_eq!(settings(&text.replace('\n', ending)), expected, "{ending:?}");
        }
    }
}
