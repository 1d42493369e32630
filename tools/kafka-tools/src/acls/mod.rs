//! `kafka-acls.sh`: adds, removes and lists ACLs.

mod selection;
mod text;

use std::collections::BTreeSet;

use minikafka_client::{Admin, Error};
use minikafka_model::acl::{Acl, AclFilter};

use self::selection::{Pattern, Selection};
use crate::connect::{NO_KAFKA_CONTROLLER, Settings, block_on};
use crate::java::Exception;
use crate::options::{Opt, ParsedOptions, flag, value};
use crate::tool::{Stop, out, out_lines, run_tool};

const OPTIONS: &[Opt] = &[
    flag("add", "Add ACLs."),
    value("allow-host", "String: allow-host", "IP address or subnet to allow (default: *)."),
    value("allow-principal", "String: allow-principal", "Principal to allow, such as User:alice."),
    value("bootstrap-controller", "String: controller", "Not supported; use --bootstrap-server."),
    value("bootstrap-server", "String: server to connect to", "Brokers to connect to."),
    flag("cluster", "Select the cluster."),
    value("command-config", "String: command-config", "Client configuration file."),
    flag("consumer", "Read and Describe on the topics, and Read on the groups."),
    value("delegation-token", "String: delegation-token", "Select a delegation token."),
    value("deny-host", "String: deny-host", "IP address or subnet to deny (default: *)."),
    value("deny-principal", "String: deny-principal", "Principal to deny."),
    flag("force", "Remove without confirmation."),
    value("group", "String: group", "Select a group; * means all groups."),
    flag("idempotent", "With --producer, also IdempotentWrite on the cluster."),
    flag("list", "List the ACLs of the selected resources, or all ACLs."),
    value("operation", "String", "Operation to allow or deny, such as Read or Write (default: All)."),
    value("principal", "String: principal", "List only this principal's ACLs."),
    flag("producer", "Write, Describe and Create on the topics; Write and Describe on transactional ids."),
    flag("remove", "Remove ACLs."),
    value("resource-pattern-type", "ANY|MATCH|LITERAL|PREFIXED", "How names match (default: LITERAL)."),
    value("topic", "String: topic", "Select a topic; * means all topics."),
    value("transactional-id", "String: transactional-id", "Select a transactional id; * means all ids."),
    value("user-principal", "String: user-principal", "Select a user as the resource."),
];

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    run_tool(OPTIONS, "This tool helps to manage acls on kafka.", arguments, |args| match run(args) {
        Err(Stop::Thrown(exception)) => {
            out_lines(format_args!(
                "Error while executing ACL command: {}\n{exception}\n",
                exception.message()
            ));
            Err(Stop::Exit(1))
        }
        result => result,
    })
}

fn run(args: &ParsedOptions) -> Result<(), Stop> {
    if args.has("bootstrap-controller") {
        return Err(Stop::Terse(NO_KAFKA_CONTROLLER.to_owned()));
    }
    let selection = selection::read(args)?;
    let principals = selection::principals(args, "principal")?;
    let settings = Settings::admin(args, "adminclient-1")?;
    let removals = if args.has("remove") { Some(confirmed(&selection, args.has("force"))?) } else { None };
    block_on(async {
        let admin = settings.admin_client()?.admin();
        let (call, result) = match removals {
            Some(filters) => ("deleteAcls", remove(&admin, &filters).await),
            None if args.has("add") => ("createAcls", add(&admin, selection).await),
            None => ("describeAcls", list(&admin, &selection, &principals).await),
        };
        result.map_err(|error| Exception::of_call(call, &error).in_a_future().into())
    })
}

/// Creates all ACLs in one request, so that they take effect together.
async fn add(admin: &Admin, selection: Selection) -> Result<(), Error> {
    let mut missing = Vec::new();
    for (pattern, acls) in selection {
        let existing = admin.describe_acls(&pattern.filter()).await?;
        let (old, new): (Vec<Acl>, Vec<Acl>) = acls.into_iter().partition(|acl| existing.contains(acl));
        for acl in &old {
            out(format_args!("Acl (pattern={pattern}, entry={}) already exists.", text::entry(acl)));
        }
        if !new.is_empty() {
            out_lines(format_args!("Adding ACLs for resource `{pattern}`: \n {}", text::entries(&new)));
        }
        missing.extend(new);
    }
    admin.create_acls(&missing).await?.into_iter().collect()
}

async fn remove(admin: &Admin, filters: &[AclFilter]) -> Result<(), Error> {
    admin.delete_acls(filters).await?.into_iter().try_for_each(|result| result.map(drop))
}

/// Asks the user to confirm each removal, unless `force` is set. Returns the filters of the confirmed ones.
fn confirmed(selection: &Selection, force: bool) -> Result<Vec<AclFilter>, Stop> {
    let confirm = |action: String| {
        if force {
            return Ok(true);
        }
        out(format_args!("Are you sure you want to {action}? (y/n)"));
        match std::io::stdin().lines().next() {
            Some(Ok(line)) => Ok(line.trim().eq_ignore_ascii_case("y")),
            _ => Err(Stop::Terse("Cannot read a confirmation. Use --force to remove without one.".into())),
        }
    };
    let mut filters = Vec::new();
    for (pattern, acls) in selection {
        if acls.is_empty() {
            if confirm(format!("delete all ACLs for resource filter `{pattern}`"))? {
                filters.push(pattern.filter());
            }
        } else if confirm(format!(
            "remove ACLs: \n {} from resource filter `{pattern}`",
            text::entries(acls)
        ))? {
            let pattern_type = Some(pattern.comparison);
            filters.extend(acls.iter().map(|acl| AclFilter { pattern_type, ..acl.clone().into() }));
        }
    }
    Ok(filters)
}

/// Prints the ACLs of the selected resources, or all ACLs. With `principals`, prints a section for each.
async fn list(admin: &Admin, selection: &Selection, principals: &[&str]) -> Result<(), Error> {
    let mut found = BTreeSet::new();
    for filter in selection.keys().map(Pattern::filter).chain(selection.is_empty().then(AclFilter::default)) {
        found.extend(admin.describe_acls(&filter).await?);
    }
    let print = |acls: Vec<&Acl>| {
        for acls in acls.chunk_by(|a, b| a.pattern() == b.pattern()) {
            let (kind, pattern_type, name) = acls[0].pattern();
            let pattern = text::pattern(kind, name, pattern_type);
            out_lines(format_args!(
                "Current ACLs for resource `{pattern}`:\n{}",
                text::entries(acls.iter().copied())
            ));
        }
    };
    if principals.is_empty() {
        print(found.iter().collect());
    }
    for principal in principals {
        out(format_args!("ACLs for principal `{principal}`"));
        print(found.iter().filter(|acl| acl.principal == *principal).collect());
    }
    Ok(())
}
