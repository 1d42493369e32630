//! Controls an application whose command is `docker run` or `podman run`.
//!
//! That command is only a client of the container engine. Killing it would leave the application running, and
//! every scenario would pass.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The container of one instance, which a label identifies even before it has started.
pub(super) struct Container {
    engine: String,
    label: String,
}

impl Container {
    /// If the command line `words` starts a container, inserts flags for a label, the host's network, the
    /// `variables` and mounts of the `directories`. Returns `None` for any other command.
    pub(super) fn adopt<'a>(
        words: &mut Vec<String>,
        variables: impl Iterator<Item = &'a str>,
        directories: &[PathBuf],
    ) -> Option<Self> {
        let engine = words.first()?.clone();
        // The index of the word `run`, in `docker container run` or `docker run`.
        let run = if words.get(1)? == "container" { 2 } else { 1 };
        if !matches!(Path::new(&engine).file_name()?.to_str()?, "docker" | "podman")
            || words.get(run)? != "run"
        {
            return None;
        }
        let label = format!("minikafka-check={:032x}", rand::random::<u128>());
        let has_network = words.iter().any(|it| matches!(it.split('=').next(), Some("--net" | "--network")));
        let mut flags = vec![format!("--label={label}")];
        if !has_network {
            flags.push("--network=host".to_owned());
        }
        flags.extend(variables.map(|name| format!("--env={name}")));
        let is_mounted =
            |path: &PathBuf| words.iter().any(|it| it.contains(&format!("{0}:{0}", path.display())));
        flags.extend(
            directories.iter().filter(|it| !is_mounted(it)).map(|it| mount_flag(&it.to_string_lossy())),
        );
        words.splice(run + 1..run + 1, flags);
        Some(Self { engine, label })
    }

    /// The words of a command that applies an action of the engine, such as `pause`, to the container.
    pub(super) fn command(&self, action: &'static str) -> [&str; 6] {
        let script = r#"for id in $("$0" ps -aq --filter "label=$1"); do "$0" $2 "$id"; done"#;
        ["/bin/sh", "-c", script, &self.engine, &self.label, action]
    }

    /// Applies an action of the engine and waits for it. Errors are ignored, because the container may exit
    /// at any moment.
    pub(super) fn apply(&self, action: &'static str) {
        let [shell, arguments @ ..] = self.command(action);
        let _ = Command::new(shell).args(arguments).stdout(Stdio::null()).stderr(Stdio::null()).status();
    }
}

/// Mounts a directory at its own path.
fn mount_flag(directory: &str) -> String {
    if !directory.contains(':') {
        return format!("--volume={directory}:{directory}");
    }
    // `--volume` splits at colons, and `--mount` takes a line of CSV.
    let quoted = directory.replace('"', r#""""#);
    format!(r#"--mount=type=bind,"source={quoted}","target={quoted}""#)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_with_a_colon_is_mounted_without_volume() {
        assert_eq!(mount_flag(r#"/a:b,"c"#), r#"--mount=type=bind,"source=/a:b,""c","target=/a:b,""c""#);
    }

    #[test]
    fn only_what_is_missing_is_added_to_a_run() {
        for (given, expected) in [
            ("docker run app", Some("docker run --network=host --env=A --volume=/d:/d app")),
            (
                "/bin/podman container run --net=host -v /d:/d app",
                Some("/bin/podman container run --env=A --net=host -v /d:/d app"),
            ),
            ("docker exec app", None),
            ("go run app", None),
        ] {
            let mut words = given.split(' ').map(str::to_owned).collect();
            let container = Container::adopt(&mut words, ["A"].into_iter(), &["/d".into()]);
            let rest = container.map(|it| words.join(" ").replace(&format!(" --label={}", it.label), ""));
            assert_eq!(rest.as_deref(), expected);
        }
    }
}
