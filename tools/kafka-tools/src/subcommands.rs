//! A parser that behaves like argparse4j, which Kafka's tools with subcommands and its test producers use.
//!
//! Unique prefixes of options are accepted. Options before the subcommand belong to the tool.

use crate::tool::{Stop, err, out, out_lines, print_exception};

/// An option: its names, and the label of its value if it takes one. If the label ends in `...`, the option
/// takes several values.
#[derive(Debug)]
pub(crate) struct Arg {
    pub(crate) names: &'static [&'static str],
    pub(crate) value: Option<&'static str>,
    pub(crate) required: bool,
    pub(crate) help: &'static str,
}

#[derive(Debug)]
pub(crate) struct Subcommand {
    pub(crate) name: &'static str,
    pub(crate) options: &'static [Arg],
    pub(crate) help: &'static str,
}

/// The command-line syntax of a tool.
#[derive(Debug)]
pub(crate) struct Parser {
    pub(crate) program: &'static str,
    pub(crate) about: &'static str,
    pub(crate) subcommands: &'static [Subcommand],
}

/// An option without a value.
pub(crate) const fn switch(names: &'static [&'static str], help: &'static str) -> Arg {
    Arg { names, value: None, required: false, help }
}

/// An option with a value.
pub(crate) const fn option(names: &'static [&'static str], value: &'static str, help: &'static str) -> Arg {
    Arg { names, value: Some(value), required: false, help }
}

/// An option with a value that must be given.
pub(crate) const fn required(names: &'static [&'static str], value: &'static str, help: &'static str) -> Arg {
    Arg { names, value: Some(value), required: true, help }
}

/// The syntax of a tool without subcommands.
pub(crate) const fn only_options(options: &'static [Arg]) -> Subcommand {
    Subcommand { name: "", options, help: "" }
}

/// The options that may precede the subcommand. See `Parser::common` for the tools that lack them.
const COMMON: &[Arg] = &[
    option(&["--bootstrap-server"], "BOOTSTRAP_SERVER", "Brokers to connect to."),
    option(&["--bootstrap-controller"], "BOOTSTRAP_CONTROLLER", "Not supported; use --bootstrap-server."),
    option(&["--command-config"], "COMMAND_CONFIG", "Client configuration file."),
];

/// A parsed command line.
#[derive(Debug)]
pub(crate) struct Parsed {
    pub(crate) subcommand: &'static str,
    /// The first name and the value of each option that was given, in order. A switch has an empty value.
    found: Vec<(&'static str, String)>,
}

/// Why parsing stopped.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ParseError {
    /// Help was requested.
    Help,
    /// The arguments are invalid. Contains argparse4j's message.
    Invalid(String),
}

impl From<ParseError> for Stop {
    fn from(error: ParseError) -> Stop {
        match error {
            ParseError::Help => Stop::Exit(1),
            ParseError::Invalid(text) => Stop::Usage(text),
        }
    }
}

impl Parsed {
    pub(crate) fn has(&self, name: &str) -> bool {
        self.found.iter().any(|(found, _)| *found == name)
    }

    /// Returns the option's last value.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.values(name).pop()
    }

    pub(crate) fn values(&self, name: &str) -> Vec<&str> {
        self.found.iter().filter(|(found, _)| *found == name).map(|(_, value)| value.as_str()).collect()
    }

    /// Returns the values of `new` or of its deprecated name `old`. Prints a warning if `old` is used.
    pub(crate) fn renamed(&self, old: &str, new: &str) -> Result<Vec<&str>, Stop> {
        if !self.has(old) {
            return Ok(self.values(new));
        }
        if self.has(new) {
            return Err(Stop::Terse(format!("{old} and {new} cannot be specified together.")));
        }
        out(format_args!(
            "Option {old} has been deprecated and will be removed in a future version. Use {new} instead."
        ));
        Ok(self.values(old))
    }

    /// Returns which of several options that exclude each other was given.
    pub(crate) fn one_of(&self, names: &[&str]) -> Result<Option<&'static str>, ParseError> {
        let mut given = self.found.iter().map(|(name, _)| *name).filter(|name| names.contains(name));
        let Some(first) = given.next() else { return Ok(None) };
        match given.find(|name| *name != first) {
            Some(second) => error(format!("argument {second}: not allowed with argument {first}")),
            None => Ok(Some(first)),
        }
    }

    /// Parses the option's value as a Java `Long`, which must be above zero.
    pub(crate) fn positive(&self, name: &str) -> Result<Option<u64>, ParseError> {
        match self.number_as::<i64>(&[name], "Long")? {
            Some(..=0) => error(format!("{name} should be greater than zero.")),
            number => Ok(number.map(i64::unsigned_abs)),
        }
    }

    /// Parses the option's value as a Java `Integer`. `names` are all the names of the option.
    pub(crate) fn number(&self, names: &[&str]) -> Result<Option<i32>, ParseError> {
        self.number_as(names, "Integer")
    }

    /// Parses the option's value as a number. `class` is the Java class that the error message names.
    pub(crate) fn number_as<N: std::str::FromStr>(
        &self,
        names: &[&str],
        class: &str,
    ) -> Result<Option<N>, ParseError> {
        let parse = |text: &str| {
            text.parse().map_err(|_| {
                let text = format!(
                    "argument {}: could not convert '{text}' to {class} (For input string: \"{text}\")",
                    names.join("/")
                );
                ParseError::Invalid(text)
            })
        };
        self.value(names[0]).map(parse).transpose()
    }
}

fn error<T>(text: impl Into<String>) -> Result<T, ParseError> {
    Err(ParseError::Invalid(text.into()))
}

/// Finds an option by its name or a unique prefix.
fn find<'a>(options: &'a [Arg], word: &str) -> Option<&'a Arg> {
    let exact = options.iter().find(|option| option.names.contains(&word));
    let prefixed: Vec<&Arg> =
        options.iter().filter(|option| option.names.iter().any(|name| name.starts_with(word))).collect();
    // A prefix must be longer than the two dashes.
    exact.or(match prefixed[..] {
        [only] if word.len() > 2 => Some(only),
        _ => None,
    })
}

/// The option that may not be given together with this one.
fn excluded_by(option: &Arg) -> Option<&'static str> {
    match option.names[0] {
        "--bootstrap-server" => Some("--bootstrap-controller"),
        "--bootstrap-controller" => Some("--bootstrap-server"),
        _ => None,
    }
}

impl Parser {
    /// Parses the arguments, runs `body`, reports errors and returns the exit code.
    pub(crate) fn run(&self, words: &[String], body: impl FnOnce(&Parsed) -> Result<(), Stop>) -> u8 {
        let parsed = self.read(words);
        if matches!(parsed, Err(ParseError::Help)) || (words.is_empty() && self.unnamed().is_some()) {
            out_lines(self.help());
            return if words.is_empty() { 0 } else { 1 };
        }
        match parsed.map_err(Stop::from).and_then(|parsed| body(&parsed)) {
            Ok(()) => return 0,
            Err(Stop::Exit(code)) => return code,
            Err(Stop::Terse(line)) => err(line),
            Err(Stop::Thrown(exception)) => print_exception(&exception, None),
            Err(Stop::Caused(exception, cause)) => print_exception(&exception, Some(&cause)),
            Err(Stop::Usage(text)) => {
                err(self.usage());
                err(justified(&format!("{}: error: {text}", self.program)));
            }
        }
        1
    }

    /// Returns the nameless subcommand from [`only_options`], if the tool has no real subcommands.
    fn unnamed(&self) -> Option<&'static Subcommand> {
        self.subcommands.first().filter(|it| it.name.is_empty())
    }

    /// Reads a command line.
    pub(crate) fn read(&self, words: &[String]) -> Result<Parsed, ParseError> {
        let mut subcommand = self.unnamed();
        let mut found: Vec<(&'static str, String)> = Vec::new();
        let mut words = words.iter().peekable();
        while let Some(word) = words.next() {
            if word == "-h" || word == "--help" {
                return Err(ParseError::Help);
            }
            if !word.starts_with('-') {
                if subcommand.is_some() {
                    return error(format!("unrecognized arguments: '{word}'"));
                }
                subcommand = Some(self.subcommand(word)?);
                continue;
            }

            let (name, inline) =
                word.split_once('=').map_or((word.as_str(), None), |(name, value)| (name, Some(value)));
            let options = subcommand.map_or(self.common(), |subcommand| subcommand.options);
            let Some(option) = find(options, name) else {
                return error(format!("unrecognized arguments: '{word}'"));
            };
            let value = match (option.value, inline) {
                (None, _) => String::new(),
                (Some(_), Some(value)) => value.to_owned(),
                (Some(_), None) => match words.next() {
                    Some(value) => value.clone(),
                    None => {
                        return error(format!("argument {}: expected one argument", option.names.join("/")));
                    }
                },
            };
            if let Some(other) = excluded_by(option)
                && found.iter().any(|(name, _)| *name == other)
            {
                return error(format!("argument {}: not allowed with argument {other}", option.names[0]));
            }

            found.push((option.names[0], value));
            let takes_several = option.value.is_some_and(|name| name.ends_with("..."));
            while let Some(value) = words.next_if(|word| takes_several && !word.starts_with('-')) {
                found.push((option.names[0], value.clone()));
            }
        }

        let Some(subcommand) = subcommand else { return error("too few arguments") };
        let is_given = |option: &&Arg| found.iter().any(|(name, _)| *name == option.names[0]);
        match subcommand.options.iter().rev().find(|option| option.required && !is_given(option)) {
            Some(missing) => error(format!("argument {} is required", missing.names.join("/"))),
            None => Ok(Parsed { subcommand: subcommand.name, found }),
        }
    }

    /// Returns the options that may precede the subcommand. There are none if a subcommand has its own
    /// `--bootstrap-server`, or has `--cluster-id`, as in `kafka-storage.sh`, which connects to nothing.
    fn common(&self) -> &'static [Arg] {
        let has_own = self
            .subcommands
            .iter()
            .flat_map(|it| it.options)
            .any(|it| matches!(it.names[0], "--bootstrap-server" | "--cluster-id"));
        if has_own { &[] } else { COMMON }
    }

    fn subcommand(&self, word: &str) -> Result<&'static Subcommand, ParseError> {
        // A unique prefix is accepted.
        let mut matching = self.subcommands.iter().filter(|it| !word.is_empty() && it.name.starts_with(word));
        let first = matching.next();
        let only = if matching.next().is_none() { first } else { None };
        match self.subcommands.iter().find(|subcommand| subcommand.name == word).or(only) {
            Some(subcommand) => Ok(subcommand),
            None => {
                let names: Vec<String> =
                    self.subcommands.iter().map(|subcommand| format!("'{}'", subcommand.name)).collect();
                error(format!("invalid choice: '{word}' (choose from {})", names.join(", ")))
            }
        }
    }

    /// The first line of every help text.
    pub(crate) fn usage(&self) -> String {
        if self.unnamed().is_some() {
            return format!("usage: {} [-h] OPTION ...", self.program);
        }
        let names: Vec<&str> = self.subcommands.iter().map(|subcommand| subcommand.name).collect();
        let common = match self.common() {
            [] => "",
            _ => " [--command-config COMMAND_CONFIG] --bootstrap-server BOOTSTRAP_SERVER",
        };
        format!("usage: {} [-h]{common} {{{}}} ...", self.program, names.join(","))
    }

    /// Returns the full help text.
    pub(crate) fn help(&self) -> String {
        let option = |option: &Arg| {
            let value = option.value.map(|value| format!(" {value}")).unwrap_or_default();
            format!("    {}{value}: {}", option.names.join(", "), option.help)
        };
        let mut lines = vec![self.usage(), String::new(), self.about.to_owned(), String::new()];
        lines.extend(self.common().iter().map(option));
        for subcommand in self.subcommands {
            if self.unnamed().is_none() {
                lines.push(format!("\n  {}: {}", subcommand.name, subcommand.help));
            }
            lines.extend(subcommand.options.iter().map(option));
        }
        lines.join("\n")
    }
}

/// The line width of error messages.
const WIDTH: usize = 75;

/// Wraps and justifies text as argparse4j does, widening the gaps from the middle of each line.
pub(crate) fn justified(text: &str) -> String {
    let mut lines: Vec<String> = vec![String::new()];
    for piece in pieces(text) {
        let line = lines.last_mut().expect("there is always one");
        if line.len() + piece.trim_end().len() <= WIDTH {
            line.push_str(piece);
        } else {
            *line = widened(line.trim_end());
            lines.push(piece.to_owned());
        }
    }
    lines.join("\n")
}

/// Splits at possible line breaks: after a space, or after a dash within a word.
fn pieces(text: &str) -> Vec<&str> {
    let bytes = text.as_bytes();
    let mut pieces = Vec::new();
    let mut begin = 0;
    for index in 1..bytes.len() {
        let after_dash = bytes[index - 1] == b'-' && bytes[index].is_ascii_alphabetic();
        let after_space = bytes[index - 1] == b' ' && bytes[index] != b' ';
        if after_space || after_dash {
            pieces.push(&text[begin..index]);
            begin = index;
        }
    }
    pieces.push(&text[begin..]);
    pieces
}

/// Pads a line to [`WIDTH`]. Every gap grows equally, and the remaining spaces go to the gaps in the middle.
fn widened(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let gaps = words.len() - 1;
    let missing = WIDTH.saturating_sub(line.len());
    if gaps == 0 {
        return line.to_owned();
    }
    let spaces_per_gap = missing / gaps;
    let leftover = missing % gaps;
    let first_middle_gap = (gaps - leftover).div_ceil(2);
    let mut wide = String::from(words[0]);
    for (gap, word) in words[1..].iter().enumerate() {
        let extra = usize::from((first_middle_gap..first_middle_gap + leftover).contains(&gap));
        wide.push_str(&" ".repeat(1 + spaces_per_gap + extra));
        wide.push_str(word);
    }
    wide
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARSER: Parser = Parser {
        program: "kafka-x",
        about: "A tool.",
        subcommands: &[
            Subcommand { name: "describe", options: &[switch(&["--status"], "Short.")], help: "Tells." },
            Subcommand {
                name: "remove",
                options: &[Arg { names: &["--id", "-i"], value: Some("ID"), required: true, help: "Which." }],
                help: "Removes.",
            },
        ],
    };

    fn read(line: &str) -> Result<Parsed, ParseError> {
        PARSER.read(&line.split_whitespace().map(str::to_owned).collect::<Vec<String>>())
    }

    #[test]
    fn options_are_scoped_to_their_subcommand() {
        let parsed = read("--bootstrap-s=a describe --stat").expect("good");
        assert_eq!(
            (parsed.subcommand, parsed.value("--bootstrap-server"), parsed.has("--status")),
            ("describe", Some("a"), true)
        );
        for (line, words) in [
            ("", "too few arguments"),
            ("--status describe", "unrecognized arguments: '--status'"),
            ("explain", "invalid choice: 'explain' (choose from 'describe', 'remove')"),
            ("--command-config", "argument --command-config: expected one argument"),
            ("remove", "argument --id/-i is required"),
            (
                "--bootstrap-server a --bootstrap-controller b",
                "argument --bootstrap-controller: not allowed with argument --bootstrap-server",
            ),
        ] {
            assert_eq!(read(line).expect_err(line), ParseError::Invalid(words.to_owned()));
        }
    }

    /// The expected text is that of cases 357, 360 and 361 in `tests/oracle/cli`.
    #[test]
    fn lines_are_justified_as_kafkas() {
        let lines = [
            (
                "kafka-metadata-quorum: error: invalid choice: 'explain' (choose from 'describe', \
                 'add-controller', 'remove-controller')",
                "kafka-metadata-quorum:  error:  invalid  choice:   'explain'  (choose  from\n'describe', \
                 'add-controller', 'remove-controller')",
            ),
            (
                "kafka-metadata-quorum: error: one of the arguments --bootstrap-server \
                 --bootstrap-controller is required",
                "kafka-metadata-quorum: error: one  of  the  arguments --bootstrap-server --\n\
                 bootstrap-controller is required",
            ),
            (
                "kafka-metadata-quorum: error: argument --bootstrap-controller: not allowed with argument \
                 --bootstrap-server",
                "kafka-metadata-quorum: error: argument  --bootstrap-controller: not allowed\nwith \
                 argument --bootstrap-server",
            ),
        ];
        for (text, expected) in lines {
            assert_eq!(justified(text), expected);
        }
    }
}
