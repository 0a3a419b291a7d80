//! Numbers in JSON, as Java's Jackson writes them.

use std::fmt;

use crate::json::Json;

/// Spells a `float` or a `double` as Java does: `1.0`, `1.0E7`, `"NaN"`.
pub(super) fn float<F>(value: F) -> Json
where
    F: Into<f64> + Copy + fmt::Debug + fmt::UpperExp,
{
    let wide: f64 = value.into();
    if wide.is_nan() {
        Json::String("NaN".to_owned())
    } else if wide.is_infinite() {
        Json::String(if wide < 0.0 { "-Infinity" } else { "Infinity" }.to_owned())
    } else if wide == 0.0 || (1e-3..1e7).contains(&wide.abs()) {
        Json::Number(format!("{value:?}"))
    } else {
        let text = format!("{value:E}");
        Json::Number(if text.contains('.') { text } else { text.replace('E', ".0E") })
    }
}

/// Whether `text` stands for a value that JSON has no number for.
pub(super) fn is_non_finite(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}

/// Returns the value of a number without fraction and exponent, or `None` for any other JSON.
pub(super) fn integer<I: std::str::FromStr>(json: &Json) -> Option<I> {
    match json {
        Json::Number(text) => text.parse().ok(),
        _ => None,
    }
}

/// Returns `json` as Jackson writes it back: a number with a fraction or an exponent has passed through a `double`.
pub(super) fn respelled(json: &Json) -> Json {
    match json {
        Json::Number(text) if text == "-0" => Json::Number("0".to_owned()),
        Json::Number(text) if text.contains(['.', 'e', 'E']) => {
            text.parse().map_or_else(|_| json.clone(), float::<f64>)
        }
        Json::Array(items) => Json::Array(items.iter().map(respelled).collect()),
        Json::Object(members) => {
            let members = members.iter().map(|(key, value)| (key.clone(), respelled(value)));
            Json::Object(members.collect())
        }
        _ => json.clone(),
    }
}
