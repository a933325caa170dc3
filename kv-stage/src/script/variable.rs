//! The numbers in a script that the reader can change with a slider.
//!
//! The line `vary servers 4 | 2 3 5 | Servers` declares the variable `servers`, with the default 4, three other values
//! and a label. Other lines of the script then use it as `{servers}`. The built-in sliders, such as `read_quorum`, are
//! [`SliderDefinition`]s instead.

use kv_sim::ActionRefused;
use kv_sim::action::command::number;
use kv_sim::config::refuse;

use super::placeholders::Placeholders;
use crate::lists::distinct;
use crate::run::SliderDefinition;
use crate::scene::Slider;
use crate::words::first_word;

/// The variables of a step.
#[derive(Clone, Default)]
pub(crate) struct Variables {
    all: Vec<Variable>,
    /// Whether the reader has chosen a value.
    is_chosen: bool,
}

#[derive(Clone)]
struct Variable {
    name: String,
    label: String,
    value: u64,
    /// The values that the slider offers, ascending.
    values: Vec<u64>,
}

impl Variables {
    /// Adds a variable from what follows `vary`.
    pub(crate) fn add(&mut self, text: &str) -> Result<(), ActionRefused> {
        let [head, values, label] = text.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
            return refuse("`vary` needs three parts, as in `vary servers 4 | 2 3 5 | Servers`");
        };

        let (name, default) = first_word(head);
        if SliderDefinition::named(name).is_ok() || self.names().any(|taken| taken == name) {
            return refuse(format!("there already is a slider named {name}"));
        }

        let numbers = values.split_whitespace().chain([default]).map(number);
        let values = distinct(numbers.collect::<Result<_, _>>()?);
        self.all.push(Variable {
            name: name.into(),
            label: label.into(),
            value: number(default)?,
            values,
        });
        Ok(())
    }

    /// Gives a variable a value. Returns false if there is no variable that offers it.
    pub(crate) fn try_set(&mut self, name: &str, value: u64) -> bool {
        for variable in &mut self.all {
            if variable.name == name && variable.values.contains(&value) {
                variable.value = value;
                self.is_chosen = true;
                return true;
            }
        }
        false
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn is_chosen(&self) -> bool {
        self.is_chosen
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.all.iter().map(|variable| &variable.name)
    }

    /// Makes the name of each variable a placeholder for its value.
    pub(crate) fn assign(&self, placeholders: &mut Placeholders) {
        for variable in &self.all {
            placeholders.assign(&variable.name, variable.value.to_string());
        }
    }

    /// A slider for each variable. All of its values are always allowed.
    pub(crate) fn sliders(&self) -> impl Iterator<Item = Slider> {
        self.all.iter().map(|Variable { name, label, value, values }| Slider {
            name: name.clone(),
            label: label.clone(),
            topic: "Lesson",
            help: "",
            values: values.iter().map(|value| (*value, value.to_string())).collect(),
            position: values.partition_point(|other| other < value),
            refused_below: 0,
            refused_above: 0,
            obstacle: String::new(),
            rule_hint: None,
        })
    }

    /// A slider's label with a value, such as "R = 2". `name` is that of a variable or of a built-in slider.
    pub(crate) fn describe(&self, name: &str, value: u64) -> String {
        match self.all.iter().find(|variable| variable.name == name) {
            Some(variable) => format!("{} = {value}", variable.label),
            None => match SliderDefinition::named(name) {
                Ok(slider) => slider.label_with_value(value),
                Err(_) => name.into(),
            },
        }
    }
}
