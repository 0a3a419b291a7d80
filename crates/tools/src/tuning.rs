//! The properties of `produce` and `consume` (pure). A file of properties is often shared with other clients, so an invalid value that
//! would only tune these commands is a warning.

/// Client properties as keys and values. A later value of a key overrides an earlier one.
pub(super) type Properties = Vec<(String, String)>;

/// Removes the values that later ones override, so that they are not checked.
pub(super) fn keep_last(properties: &mut Properties) {
    let mut seen = std::collections::BTreeSet::new();
    properties.reverse();
    properties.retain(|(key, _)| seen.insert(key.clone()));
    properties.reverse();
}

/// Removes the values of `keys` that `check` refuses. Returns a warning for each.
pub(super) fn drop_invalid(
    properties: &mut Properties,
    keys: &[&str],
    check: impl Fn((String, String)) -> Option<client::Error>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    properties.retain(|property| {
        let is_meant = keys.contains(&property.0.as_str());
        let Some(err) = is_meant.then(|| check(property.clone())).flatten() else {
            return true;
        };
        warnings.push(format!("Warning: {err}. The property is ignored."));
        false
    });
    warnings
}

/// Replaces a value of `key` that is neither true nor false by false. Returns a warning if it does.
pub(super) fn false_if_invalid(properties: &mut Properties, key: &str) -> Option<String> {
    let (_, value) = properties.iter_mut().find(|(it, _)| it == key)?;
    if value.trim().to_ascii_lowercase().parse::<bool>().is_ok() {
        return None;
    }
    let value = std::mem::replace(value, "false".to_owned());
    Some(format!("Warning: {key}={value} counts as false."))
}

/// `line` has `key=value` pairs with blanks between them.
#[cfg(test)]
pub(super) fn of(line: &str) -> Properties {
    let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
}
