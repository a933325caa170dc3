//! The questions that the reader has cause to ask, and their answers: an explanation with a picture of its moment.

use std::rc::Rc;

use super::actions::action;
use super::answers::answer;
use crate::lists::distinct;
use crate::run::answer_anomalies::Finding;
use crate::run::{Client, Explanation, Sight};
use crate::scene::{Question, Reason, Subject, Traffic};
use crate::view::picture::picture;
use crate::words::moment;

/// A question for each client whose answer in this step is old, refused, late or missing.
pub(crate) fn client_questions(sight: &Sight<'_>) -> Vec<Question> {
    let question = |client: &Client| {
        if client.overdue(sight.world).is_some() {
            return Some("Why no answer?".into());
        }
        let answer = client.answer.as_ref()?;
        match answer.finding {
            _ if !sight.story.has_answer(answer) => None,
            Finding::Fine => None,
            Finding::Late => Some("Why so slow?".into()),
            _ => Some(format!("Why “{}”?", answer.word.text)),
        }
    };
    let asked = sight.clients.iter().enumerate();
    let asked: Vec<(usize, String)> =
        asked.filter_map(|(index, client)| Some((index, question(client)?))).collect();
    let labelled = asked.iter().map(|(index, label)| Question {
        label: match asked.len() {
            1 => label.clone(),
            _ => format!("{}: {label}", sight.clients[*index].name),
        },
        subject: Subject::Client(*index),
    });
    labelled.collect()
}

/// Explains the mark with this number. For an action, that is what has followed from it so far.
pub(crate) fn why_mark(sight: &Sight<'_>, number: u32) -> Option<Reason> {
    let entry = sight.story.entries().iter().find(|entry| entry.mark.number == number)?;
    let mut reason = Reason { mark: Some(number), ..Reason::clone(&entry.reason) };
    let timed = entry.topic.action().and_then(|index| sight.world.actions().get(index));
    if let Some(timed) = timed.filter(|_| entry.topic.slider().is_none()) {
        let what = entry.mark.sentence.split(". ").next().unwrap_or_default();
        let (what, dated) = (what.trim_end_matches('.'), format!(" at {}", moment(timed.at)));
        let later = sight.story.entries().iter().filter(|it| it.mark.number > number);
        let mut wrong =
            later.filter(|it| it.topic.action().is_none() && it.mark.label.tone.is_wrong());
        let sequel = match wrong.find(|it| it.reason.sentence.contains(&dated)) {
            Some(it) => {
                let sentence =
                    format!("{what}{dated}, which had a part in this: {}", it.mark.sentence);
                Reason { sentence, ..Reason::clone(&it.reason) }
            }
            None => illustrated(sight, action(sight, timed, what)),
        };
        reason = Reason { picture: reason.picture, mark: reason.mark, ..sequel };
        reason.nodes.extend(entry.topic.nodes());
    }
    Some(reason)
}

/// Explains why the client with this index is kept waiting, or else its latest answer.
pub(crate) fn why_client(sight: &Sight<'_>, index: usize) -> Option<Reason> {
    let client = sight.clients.get(index)?;
    if let Some(record) = client.overdue(sight.world) {
        return Some(illustrated(sight, answer(sight, record)));
    }
    let reason = client.reason.as_ref()?;
    let entry = sight.story.entries().iter().rfind(|entry| Rc::ptr_eq(&entry.reason, reason));
    Some(Reason { mark: entry.map(|entry| entry.mark.number), ..Reason::clone(reason) })
}

/// Joins an explanation with what the stage shows now.
pub(crate) fn illustrated(sight: &Sight<'_>, explanation: Explanation) -> Reason {
    let now = sight.world.now();
    Reason {
        sentence: explanation.sentence,
        period_us: (explanation.steps.first().map_or(now, |(at, _)| *at).0, now.0),
        steps: explanation.steps.into_iter().map(|(at, text)| (moment(at), text)).collect(),
        nodes: distinct(explanation.nodes),
        links: distinct(explanation.links),
        picture: picture(sight, Traffic::Hidden),
        mark: None,
    }
}

/// An explanation that concerns the whole cluster.
pub(crate) fn general(sight: &Sight<'_>, sentence: &str) -> Explanation {
    let nodes = sight.cluster.nodes().collect();
    Explanation { sentence: sentence.into(), nodes, ..Explanation::default() }
}
