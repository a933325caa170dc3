//! Placeholders such as `{leader}`, with which a script names what only the run decides.

/// Each placeholder with what it stands for, the latest first.
#[derive(Clone, Default)]
pub(crate) struct Roles(Vec<(String, String)>);

impl Roles {
    /// From now on, `{role}` stands for this text.
    pub(crate) fn assign(&mut self, role: &str, text: String) {
        self.0.insert(0, (format!("{{{role}}}"), text));
    }

    pub(crate) fn fill_in(&self, text: &str) -> String {
        if !text.contains('{') {
            return text.into();
        }
        self.0.iter().fold(text.into(), |text: String, (role, name)| text.replace(role, name))
    }
}
