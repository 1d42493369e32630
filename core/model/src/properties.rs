//! Reads and writes Java's `.properties` format, in the encodings that editors save.

use std::io::{self, Read};

/// The largest input that [`read_text`] accepts, in bytes.
pub const MAX_TEXT_BYTES: u64 = 16 << 20;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Reads a text file to its end and decodes it with [`decode`].
///
/// # Errors
/// Reading fails, or the input is larger than [`MAX_TEXT_BYTES`] or binary.
pub fn read_text(source: impl Read) -> io::Result<String> {
    let invalid = |problem: String| Err(io::Error::new(io::ErrorKind::InvalidData, problem));
    let mut bytes = Vec::new();
    // Read one byte more than the limit, to detect a file that exceeds it.
    if source.take(MAX_TEXT_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_TEXT_BYTES {
        return invalid(format!("the file is larger than the limit of {} MiB", MAX_TEXT_BYTES >> 20));
    }
    let text = decode(&bytes);
    if text.contains('\0') {
        return invalid("the file contains binary data; expected text in UTF-8 or UTF-16".to_owned());
    }
    Ok(text)
}

/// Decodes UTF-8 or UTF-16, each with or without a byte order mark.
///
/// A line that is not valid UTF-8 is read as Latin-1, as Java reads it. A comment in any ASCII-compatible
/// encoding is therefore harmless and does not affect the other lines.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        // If the number of bytes is odd, the last byte is replaced by the unpaired surrogate 0xd800, which
        // `from_utf16_lossy` turns into U+FFFD.
        let units: Vec<u16> = bytes.chunks(2).map(|pair| pair.try_into().map_or(0xd800, unit)).collect();
        String::from_utf16_lossy(&units)
    };

    // Each arm matches its encoding with a byte order mark, which is dropped, or without one. Without a mark,
    // UTF-16 is recognized by its first character: an ASCII byte followed (little-endian) or preceded
    // (big-endian) by a zero byte.
    match bytes {
        [0xff, 0xfe, rest @ ..] | rest @ [1..=0x7f, 0, ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] | rest @ [0, 1..=0x7f, ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => {
            let mut text = String::with_capacity(rest.len());
            for line in rest.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
                match std::str::from_utf8(line) {
                    Ok(line) => text.push_str(line),
                    Err(_) => text.extend(line.iter().copied().map(char::from)),
                }
            }
            text
        }
    }
}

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

    fn settings(bytes: &[u8]) -> Vec<String> {
        let parsed = parse(&read_text(bytes).expect("text"));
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
            assert_eq!(settings(text.replace('\n', ending).as_bytes()), expected, "{ending:?}");
        }
    }

    #[test]
    fn unicode_encodings_are_detected() {
        for text in ["a=é\r\n", "\u{feff}a=é\r\n"] {
            assert_eq!(decode(text.as_bytes()), "a=é\r\n");
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes: Vec<u8> = text.encode_utf16().flat_map(order).collect();
                assert_eq!(decode(&bytes), "a=é\r\n");
            }
        }
    }

    #[test]
    fn comments_in_legacy_encodings_do_not_affect_values() {
        // The GBK comment ends with a character whose second byte is a backslash.
        assert_eq!(settings(b"# caf\xe9\n# \xc5\xe4\x85\x5c\na=\xc3\xa9\nb=\xe9"), ["3|a|é", "4|b|é"]);
    }

    #[test]
    fn endless_and_binary_input_is_rejected() {
        assert!(read_text(io::repeat(b'a')).is_err_and(|error| error.to_string().contains("16 MiB")));
        assert!(read_text(&b"PK\x03\x04\0\0"[..]).is_err_and(|error| error.to_string().contains("binary")));
    }
}
