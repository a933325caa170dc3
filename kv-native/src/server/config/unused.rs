//! Warnings about options of `kv node` that cannot take effect.
//!
//! Such an option is not refused, because a node must be able to restart with the command line of its first start, and
//! because container images set variables that the user cannot remove.
//!
//! There are two checks. The first compares the options with each other and with [`ALIASES`], the variables of other
//! programs that `kv` also reads. The second compares them with the *layout* of the node's cluster, which says who the
//! members are and how the keys are divided.

use kv_core::io::Founding;
use kv_core::model::ring::layout::Layout;
use kv_core::model::ring::sharding::ShardingChange;

use super::{ALIASES, NodeArgs, NodeConfig, parse_cluster_list};
use crate::server::secure::Reach;

impl NodeConfig {
    /// Warnings about options and variables that others make useless. The arguments are those of [`Self::of`]:
    /// `read_variable` looks up an environment variable.
    pub(crate) fn unused_options(
        &self,
        args: &NodeArgs,
        read_variable: impl Fn(&str) -> Option<String>,
    ) -> Vec<String> {
        let is_set = |name| read_variable(name).is_some_and(|value| !value.is_empty());
        let mut warnings = Vec::new();

        for name in ALIASES.iter().map(|alias| alias.variable) {
            if is_set(name) && is_overridden(name, args, &read_variable) {
                warnings.push(format!(
                    "{name} has no effect, because another option or variable takes precedence"
                ));
            }
        }

        for (option, is_given) in
            [("--partitions", self.partitions.is_some()), ("--shards", self.shards.is_some())]
        {
            if is_given && self.founding == Founding::Join {
                warnings.push(format!(
                    "{option} has no effect with --join; the nodes that found a cluster decide it"
                ));
            }
        }

        // The first causal shards are made of the nodes that `--cluster` lists. Without that list, there are none.
        let has_count = args.causal.causal_shards.is_some() || is_set("SHARD_COUNT");
        if has_count && self.causal.first_shards.is_none() {
            warnings.push(
                "--causal-shards (SHARD_COUNT) has no effect without --cluster (VIEW)".into(),
            );
        }

        if args.access.insecure && self.access.admission.plain_from != Reach::Any.into() {
            warnings.push("--insecure does not open this node to all clients, because --plain-http-from takes precedence".into());
        }

        // `NodeConfig::of` has refused an invalid list already.
        let listed = parse_cluster_list(&args.cluster).unwrap_or_default();
        let own_entry = listed.iter().find(|node| Some(&node.name) == self.name.as_ref());
        if let Some(own) = own_entry.map(|node| &node.address)
            && let Some(advertised) = &self.advertise
            && advertised != own
        {
            warnings.push(format!("--advertise takes precedence over this node's address in --cluster, so other members will dial {advertised} instead of {own}"));
        }

        // This warns if `--plain-http-from` allows other machines, but the node listens only locally.
        warnings.extend(args.access.clients.unused_option(&self.listen));
        warnings
    }

    /// Warnings about options for a new cluster that the node's actual cluster does not follow. `was_member` says
    /// whether the data folder already belonged to that cluster at the start.
    pub(crate) fn overruled_options(&self, layout: &Layout, was_member: bool) -> Vec<String> {
        // The number of causal shards is compared only if the user gave one, and the cluster's shards are *chosen*.
        // Until somebody chooses them, all members form one shard, so the option may still take effect.
        let causal_shards = match &self.causal.first_shards {
            Some(ShardingChange::Begin { shards, .. })
                if layout.causal.chosen && self.causal.is_count_given =>
            {
                Some(shards.len())
            }
            _ => None,
        };

        let mut warnings = Vec::new();
        let mut warn_if_differs = |option: &str, given: Option<usize>, actual: usize| {
            if let Some(given) = given
                && given != actual
            {
                warnings.push(format!(
                    "{option} {given} has no effect: it applies only to a new cluster, and this one already has {actual}"
                ));
            }
        };
        warn_if_differs(
            "--partitions",
            self.partitions.map(usize::from),
            layout.ring.partitions().into(),
        );
        warn_if_differs("--shards", self.shards.map(|shards| shards as usize), layout.shards.len());
        warn_if_differs("--causal-shards", causal_shards, layout.causal.shards.len());

        if was_member && let Some(option) = self.option_for_other_cluster(layout) {
            warnings.push(format!(
                "{option} has no effect on the members, because the data folder already belongs to a cluster. kv members add merges two clusters, if one of them has a single member"
            ));
        }
        warnings
    }

    /// The option, if any, that names the nodes of another cluster than the one with this layout.
    fn option_for_other_cluster(&self, layout: &Layout) -> Option<&'static str> {
        let mut members = layout.members.values();
        match &self.founding {
            Founding::Join => {
                let names_a_member = members.any(|member| self.seeds.contains(&member.address));
                if names_a_member { None } else { Some("--join") }
            }
            Founding::Listed { nodes } => {
                // Some of the listed nodes may have been removed since. So the list counts as that of this cluster if
                // it names at least two members, or its only node is one.
                let listed_members = members.filter(|member| nodes.contains(&member.name)).count();
                if listed_members >= nodes.len().min(2) { None } else { Some("--cluster") }
            }
            Founding::Alone | Founding::First | Founding::Rejoin => None,
        }
    }
}

/// Whether an option, or another variable, takes precedence over a variable of [`ALIASES`].
fn is_overridden(
    name: &str,
    args: &NodeArgs,
    read_variable: impl Fn(&str) -> Option<String>,
) -> bool {
    let is_set = |name| read_variable(name).is_some_and(|value| !value.is_empty());
    // `SOCKET_ADDRESS` stands for `--advertise`, and also makes the node listen on that port.
    let has_listen =
        !args.listen.is_empty() || (args.advertise.is_none() && is_set("SOCKET_ADDRESS"));
    let has_cluster = !args.cluster.is_empty() || !args.join.is_empty();

    match name {
        "PORT" | "DKV_REST_PORT" => has_listen,
        "DKV_RPC_PORT" => has_listen || is_set("PORT"),
        "DKV_NODE_ID" => args.name.is_some(),
        "DKV_DB_PATH" => args.data.is_some(),
        "DKV_CLUSTER" => has_cluster,
        "VIEW" => has_cluster || is_set("DKV_CLUSTER"),
        "DKV_LOG_LEVEL" => args.log.is_some(),
        "SOCKET_ADDRESS" => args.advertise.is_some(),
        "SHARD_COUNT" => args.causal.causal_shards.is_some(),
        "SHARD_FORMAT" => args.causal.shard_format.is_some(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: NodeArgs,
    }

    fn warnings(options: &str, read_variable: impl Fn(&str) -> Option<String>) -> String {
        let Line { args } = Line::parse_from(format!("node {options}").split_whitespace());
        NodeConfig::of(&args, &read_variable)
            .unwrap()
            .unused_options(&args, &read_variable)
            .join("\n")
    }

    #[test]
    fn options_that_others_make_useless_are_named() {
        for (options, expected) in [
            ("--join localhost:1 --partitions 128", "--partitions"),
            ("--join localhost:1 --shards 2", "--shards"),
            ("--name a --cluster a@localhost:1 --advertise localhost:2", "--advertise"),
            ("--causal-shards 1", "--causal-shards"),
            ("--insecure --plain-http-from loopback", "--insecure"),
            ("--plain-http-from private", "--plain-http-from"),
            ("--partitions 128 --shards 2 --listen 0.0.0.0:1 --plain-http-from private", ""),
        ] {
            assert_eq!(warnings(options, |_| None).split(' ').next(), Some(expected), "{options}");
        }
    }

    #[test]
    fn every_variable_of_another_program_is_named_if_an_option_overrides_it() {
        let all = "--name a --listen localhost:1 --advertise localhost:1 --data d --log info --cluster a@localhost:1 --causal-shards 1 --shard-format text";
        for alias in ALIASES {
            let valid = ["1", "json", "warn", "localhost:2"]
                .into_iter()
                .find(|value| (alias.convert)(value).is_ok());
            let read_variable = |name: &str| {
                if name == alias.variable { valid.map(String::from) } else { None }
            };
            let found = warnings(all, read_variable);
            assert!(found.starts_with(alias.variable), "{}: {found}", alias.variable);
        }
        assert_eq!(warnings("", |name| (name == "PORT").then(|| "1".into())), "");
    }
}
