//! Turns the bytes of a file or a stream into text. That is UTF-8, unless a byte order mark says UTF-16.

use std::borrow::Cow;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use crate::properties;
use crate::text::shell_word;

/// The largest input that [`read_text`] accepts, in bytes.
pub const MAX_TEXT_BYTES: u64 = 16 << 20;

/// How a kind of file writes its comments, in which bytes that are not text do no harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comments {
    None,
    /// Whole lines that begin with `#` or `!`.
    Properties,
    /// From `#` to the end of the line, as in TOML.
    Hash,
    /// `//` and `/* */`, as in JAAS files and schemas.
    Slashes,
}

/// Decodes bytes, and replaces those that are not text by U+FFFD.
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Reads the file at `path` from `source`, and decodes it with [`decode_file`].
///
/// # Errors
/// Reading or decoding fails, or the input is larger than [`MAX_TEXT_BYTES`].
pub fn read_text(source: impl Read, path: &Path, comments: Comments) -> io::Result<String> {
    let mut bytes = Vec::new();
    // Read one byte more than the limit, to detect a file that exceeds it.
    if source.take(MAX_TEXT_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_TEXT_BYTES {
        return Err(invalid(format!("the file is larger than the limit of {} MiB", MAX_TEXT_BYTES >> 20)));
    }
    decode_file(&bytes, path, comments)
}

/// Decodes the contents of the file at `path`.
///
/// # Errors
/// It is binary, or has bytes that are not text outside its comments. The message has the command that converts it.
pub fn decode_file(bytes: &[u8], path: &Path, comments: Comments) -> io::Result<String> {
    let (text, encoding, has_errors) = UTF_8.decode(bytes);
    let convert = |from: &str| {
        // The copy keeps the extension, which gives a schema its type.
        let copy = path.with_file_name(format!("utf8-{}", path.file_name().unwrap_or_default().display()));
        let [file, copy] = [path, &copy].map(Path::to_string_lossy);
        format!("iconv -f {from} -t utf-8 {} > {}", shell_word(&file), shell_word(&copy))
    };

    if text.contains('\0') {
        let command = convert(if text.starts_with('\0') { "utf-16be" } else { "utf-16le" });
        let advice = format!("if it is UTF-16 without a byte order mark, convert it: {command}");
        return Err(invalid(format!("the file contains binary data; {advice}")));
    }
    match has_errors.then(|| first_damaged_line(&text, comments)).flatten() {
        None => Ok(text.into_owned()),
        Some(line) if encoding == UTF_8 => Err(invalid(format!(
            "line {line} is not UTF-8; retype it or, if the whole file is Latin-1, convert it: {}",
            convert("latin1")
        ))),
        Some(line) => Err(invalid(format!("line {line} is not {}; save the file as UTF-8", encoding.name()))),
    }
}

/// The number of the first line in which decoding has replaced something other than a comment.
fn first_damaged_line(text: &str, comments: Comments) -> Option<usize> {
    const DAMAGE: char = char::REPLACEMENT_CHARACTER;
    let marker = match comments {
        Comments::Properties => {
            let mut settings = properties::parse(text).into_iter();
            return settings
                .find(|(_, key, value)| key.contains(DAMAGE) || value.contains(DAMAGE))
                .map(|it| it.0);
        }
        Comments::None => None,
        Comments::Hash => Some("#"),
        Comments::Slashes => Some("//"),
    };

    let mut line = 1;
    // What ends the comment or the quotation that is open.
    let mut end: Option<&str> = None;
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let mut length = next.len_utf8();
        if next == '\n' {
            line += 1;
        }
        match (end, next) {
            (None | Some("\"" | "'"), DAMAGE) => return Some(line),
            (Some("\""), '\\') if rest[1..].starts_with(['"', '\\']) => length = 2,
            (Some(closing), _) if rest.starts_with(closing) => (end, length) = (None, closing.len()),
            (None, '"' | '\'') => end = Some(&rest[..1]),
            (None, _) if marker.is_some_and(|marker| rest.starts_with(marker)) => end = Some("\n"),
            (None, _) if comments == Comments::Slashes && rest.starts_with("/*") => {
                (end, length) = (Some("*/"), 2);
            }
            _ => {}
        }
        rest = &rest[length..];
    }
    None
}

fn invalid(problem: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

/// Converts a stream that begins with a byte order mark of UTF-16 to UTF-8, and leaves any other as it is.
pub enum Transcoder {
    /// Nothing has been read, or only a byte that may begin such a mark.
    Start(Option<u8>),
    Utf16(Decoder),
    Unchanged,
}

impl Transcoder {
    /// Takes the next bytes of the stream, or none at its end, and returns those that are ready.
    ///
    /// # Errors
    /// The stream has the mark, but is not UTF-16.
    pub fn push(&mut self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        match self {
            Transcoder::Unchanged => Ok(bytes.to_vec()),
            Transcoder::Start(None) if matches!(bytes, [0xfe | 0xff]) => {
                *self = Transcoder::Start(Some(bytes[0]));
                Ok(Vec::new())
            }
            Transcoder::Start(first) => {
                let start = [first.as_slice(), bytes].concat();
                *self = match Encoding::for_bom(&start) {
                    Some((encoding, _)) if encoding != UTF_8 => Transcoder::Utf16(encoding.new_decoder()),
                    _ => Transcoder::Unchanged,
                };
                self.push(&start)
            }
            Transcoder::Utf16(decoder) => {
                let length = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
                let mut text = String::with_capacity(length.expect("a chunk is small"));
                match decoder.decode_to_string_without_replacement(bytes, &mut text, bytes.is_empty()).0 {
                    DecoderResult::InputEmpty => Ok(text.into_bytes()),
                    _ => Err(invalid(
                        "it begins with a byte order mark of UTF-16, but is not UTF-16".to_owned(),
                    )),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], comments: Comments) -> Result<String, String> {
        read_text(bytes, Path::new("in/a b.avsc"), comments).map_err(|error| error.to_string())
    }

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn only_a_byte_order_mark_selects_the_encoding() {
        let marked = "\u{feff}a=é\r\n";
        for bytes in [
            marked.into(),
            "a=é\r\n".into(),
            utf16(marked, u16::to_le_bytes),
            utf16(marked, u16::to_be_bytes),
        ] {
            assert_eq!(read(&bytes, Comments::None).as_deref(), Ok("a=é\r\n"));
        }
        for (bytes, order) in [(utf16("a=b", u16::to_le_bytes), "le"), (utf16("a=b", u16::to_be_bytes), "be")]
        {
            let error = read(&bytes, Comments::None).expect_err("no mark");
            let command = format!("iconv -f utf-16{order} -t utf-8 'in/a b.avsc' > 'in/utf8-a b.avsc'");
            assert!(error.ends_with(&command), "{error}");
        }
    }

    #[test]
    fn other_bytes_are_harmless_in_a_comment_and_an_error_elsewhere() {
        for (comments, bytes, line) in [
            // The GBK comment ends with a character whose second byte is a backslash.
            (Comments::Properties, &b"# caf\xe9\n! \xc5\xe4\x85\x5c\na=\xc3\xa9\n"[..], None),
            (Comments::Properties, b"# caf\xe9\ra=b\rc=caf\xe9", Some(3)),
            (Comments::Properties, b"caf\xe9=1", Some(1)),
            (Comments::Properties, b"a=b\\\n#caf\xe9", Some(1)),
            (Comments::Hash, b"a = 'b' # it's caf\xe9\n# \xe9", None),
            (Comments::Hash, b"# it's\na = \"\\\"#caf\xe9\"", Some(2)),
            (Comments::Slashes, b"/* a\n caf\xe9 */ b // \xe9\n", None),
            (Comments::Slashes, b"/* a\n*/ url=\"http://caf\xe9\"", Some(2)),
            (Comments::None, b"a\n# caf\xe9", Some(2)),
        ] {
            let error = |line| {
                format!(
                    "line {line} is not UTF-8; retype it or, if the whole file is Latin-1, convert it: \
                     iconv -f latin1 -t utf-8 'in/a b.avsc' > 'in/utf8-a b.avsc'"
                )
            };
            assert_eq!(read(bytes, comments).err(), line.map(error), "{}", decode(bytes));
        }
    }

    #[test]
    fn endless_and_binary_input_is_rejected() {
        let endless = read_text(io::repeat(b'a'), Path::new("-"), Comments::None);
        assert!(endless.is_err_and(|error| error.to_string().contains("16 MiB")));
        assert!(read(b"PK\x03\x04\0\0", Comments::None).is_err_and(|error| error.contains("binary")));
    }

    #[test]
    fn a_stream_reads_the_same_however_it_is_cut() {
        let text = "a\n\u{1f600}\r\n";
        let marked = utf16(&format!("\u{feff}{text}"), u16::to_le_bytes);
        let cut_short = &marked[..marked.len() - 1];
        for (bytes, expected) in [
            (&marked[..], Some(text.as_bytes())),
            (b"\xff\xfd\xe9\n", Some(b"\xff\xfd\xe9\n")),
            (b"\xff", Some(b"\xff")),
            (cut_short, None),
        ] {
            for size in 1..=bytes.len() {
                let mut transcoder = Transcoder::Start(None);
                let parts: io::Result<Vec<_>> =
                    bytes.chunks(size).chain([&[][..]]).map(|it| transcoder.push(it)).collect();
                assert_eq!(parts.ok().map(|it| it.concat()).as_deref(), expected, "{bytes:?} in {size}s");
            }
        }
    }
}
