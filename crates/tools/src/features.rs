//! `sordini features`: the equivalent of `kafka-features.sh`, for describing, upgrading and downgrading by level.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use client::{Client, refused};
use kafka_protocol::messages::{
    ApiVersionsResponse, UpdateFeaturesRequest, update_features_request::FeatureUpdateKey,
};
use serde_json::json;

use crate::{
    BrokerOrControllerOptions, JsonFlag, ToolConsole, ToolError, ToolResult, refuse,
    table::{known, or_dash},
};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

/// The names of metadata.version's levels, from the first that a broker of 4.x knows.
const METADATA_VERSIONS: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
    "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
    "4.4-IV0", "4.4-IV1", "4.4-IV2",
];
const FIRST_METADATA_VERSION: i16 = 7;

#[derive(Debug, Args)]
pub struct FeaturesOptions {
    #[command(flatten)]
    connection: BrokerOrControllerOptions,
    #[command(subcommand)]
    action: FeaturesSubcommand,
}

#[derive(Debug, Subcommand)]
enum FeaturesSubcommand {
    /// Show the features with their supported and finalized levels
    Describe(JsonFlag),
    /// Raise the levels of features
    Upgrade {
        #[command(flatten)]
        levels: LevelOptions,
    },
    /// Lower the levels of features
    Downgrade {
        #[command(flatten)]
        levels: LevelOptions,
        /// Do it even if metadata is lost
        #[arg(long = "unsafe")]
        is_unsafe: bool,
    },
    /// Set features to level 0
    Disable {
        /// The feature; may be repeated
        #[arg(long, value_name = "feature", required = true)]
        feature: Vec<String>,
        /// Do it even if metadata is lost
        #[arg(long = "unsafe")]
        is_unsafe: bool,
        /// Only check whether it is possible
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
struct LevelOptions {
    /// The feature and its new level; may be repeated
    #[arg(long, value_name = "feature=level", required = true)]
    feature: Vec<String>,
    /// Only check whether it is possible
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(options: FeaturesOptions, console: &mut ToolConsole) -> ToolResult {
    let connection = &options.connection;
    let downgrade = |is_unsafe| if is_unsafe { UNSAFE_DOWNGRADE } else { SAFE_DOWNGRADE };
    let (verb, kind, dry_run, levels) = match options.action {
        FeaturesSubcommand::Describe(json) => {
            json.apply(console);
            let mut client = connection.guessing().open("sordini-features", console).await?;
            return describe(client.versions().await?, console);
        }
        FeaturesSubcommand::Upgrade { levels } => {
            ("upgrade", UPGRADE, levels.dry_run, parse(&levels.feature)?)
        }
        FeaturesSubcommand::Downgrade { levels, is_unsafe } => {
            let parsed = parse(&levels.feature)?;
            ("downgrade", downgrade(is_unsafe), levels.dry_run, parsed)
        }
        FeaturesSubcommand::Disable { feature, is_unsafe, dry_run } => {
            let levels = feature.into_iter().map(|name| (name, 0)).collect();
            ("disable", downgrade(is_unsafe), dry_run, levels)
        }
    };
    let mut client = connection.open("sordini-features", console).await?;
    update(verb, kind, dry_run, &levels, &mut client, console).await
}

fn describe(versions: &ApiVersionsResponse, console: &mut ToolConsole) -> ToolResult {
    let mut features: BTreeMap<&str, (i16, i16, i16)> = BTreeMap::new();
    for feature in &versions.supported_features {
        features.insert(&feature.name, (feature.min_version, feature.max_version, 0));
    }
    for feature in &versions.finalized_features {
        let row = features.entry(&feature.name).or_default();
        row.2 = feature.max_version_level;
    }
    let epoch = known(versions.finalized_features_epoch);
    for (name, (min, max, level)) in features {
        console.item(json!({
            "feature": name,
            "supported_min_version": min,
            "supported_max_version": max,
            "finalized_version_level": level,
            "finalized_version_name": (name == "metadata.version").then(|| level_text(name, level)),
            "epoch": epoch,
        }));
        let epoch = or_dash(epoch);
        console.line(&format!(
            "Feature: {name:<42}SupportedMinVersion: {:<17}SupportedMaxVersion: {:<17}FinalizedVersionLevel: {:<17}Epoch: {epoch}",
            level_text(name, min),
            level_text(name, max),
            level_text(name, level)
        ))?;
    }
    Ok(())
}

pub(super) fn level_text(feature: &str, level: i16) -> String {
    if feature != "metadata.version" {
        return level.to_string();
    }
    let at = usize::try_from(level - FIRST_METADATA_VERSION).ok();
    match at.and_then(|at| METADATA_VERSIONS.get(at)) {
        Some(name) => (*name).to_owned(),
        None => format!("UNKNOWN {level}"),
    }
}

/// Returns the level of `metadata.version` for a name such as `3.9-IV0`, or the newest level of a release such as `3.9`.
pub(super) fn metadata_version(release: &str) -> Option<i16> {
    let is_meant = |name: &&str| {
        let rest = name.strip_prefix(release);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("-IV"))
    };
    let at = METADATA_VERSIONS.iter().rposition(is_meant)?;
    Some(FIRST_METADATA_VERSION + i16::try_from(at).ok()?)
}

pub(super) fn parse(features: &[String]) -> ToolResult<Vec<(String, i16)>> {
    let parse_one = |text: &String| {
        let (name, level) = text.split_once('=')?;
        Some((name.trim().to_owned(), level.trim().parse().ok()?))
    };
    features
        .iter()
        .map(|text| {
            parse_one(text).ok_or_else(|| {
                ToolError::Refused(format!(
                    "Can't parse feature=level string {text}: a feature, = and a number are expected"
                ))
            })
        })
        .collect()
}

/// Sends the updates, and prints a line for each. Brokers apply all updates or none, so one error is reported for all of them.
async fn update(
    verb: &str,
    kind: i8,
    dry_run: bool,
    levels: &[(String, i16)],
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let update = |(name, level): &(String, i16)| {
        FeatureUpdateKey::default()
            .with_feature(name.clone().into())
            .with_max_version_level(*level)
            .with_upgrade_type(kind)
    };
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(levels.iter().map(update).collect())
        .with_timeout_ms(client.timeout_ms())
        .with_validate_only(dry_run);
    client.version::<UpdateFeaturesRequest>(2).await?;
    let response = client.any(2, &request).await?;
    let refusal = refused(response.error_code, response.error_message.as_ref()).err();
    let past = format!("{verb}d");
    let mut failures = 0;
    for (name, level) in levels {
        let to = match verb {
            "disable" => String::new(),
            _ => format!(" to {level}"),
        };
        console.line(&match (&refusal, dry_run) {
            (None, true) => format!("{name} can be {past}{to}."),
            (None, false) => format!("{name} was {past}{to}."),
            (Some(refusal), dry_run) => {
                failures += 1;
                let could = if dry_run { "Can not" } else { "Could not" };
                format!("{could} {verb} {name}{to}. {refusal}")
            }
        })?;
    }
    match failures {
        0 => Ok(()),
        _ => refuse(format!("{failures} out of {} operation(s) failed.", levels.len())),
    }
}
