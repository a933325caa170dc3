//! Tests of the table of settings, and of merging documents.

use alloc::string::ToString;

use super::*;

#[test]
fn each_setting_has_its_row_and_a_valid_default() {
    for (index, spec) in TABLE.iter().enumerate() {
        assert_eq!(spec.setting as usize, index, "{}", spec.name);
        assert_eq!(spec.setting.check(spec.default), Ok(()));
        assert_eq!(Setting::of_name(spec.name), Some(spec.setting));
    }
    assert_eq!(Settings::default().check_combination(), Ok(()));
}

#[test]
fn invalid_values_are_rejected_with_a_reason() {
    let settings = Settings::default();
    let error = settings.with(&[(Setting::ReadQuorum, 4)]).unwrap_err().to_string();
    assert!(error.contains("read_quorum (4) cannot exceed replicas (3)"), "{error}");
    let error = settings.with(&[(Setting::GossipIntervalMs, 5)]).unwrap_err().to_string();
    assert!(error.contains("from 20 to 60000"), "{error}");
    let both = [(Setting::ReadQuorum, 4), (Setting::Replicas, 5)];
    assert!(settings.with(&both).is_ok());
}

#[test]
fn documents_merge_to_the_same_values_in_any_order() {
    let mut left = SettingsDocument::default();
    left.choose(&[(Setting::ReadQuorum, 1)], Stamp(5), NodeId(1));
    let mut right = SettingsDocument::default();
    right.choose(&[(Setting::ReadQuorum, 3)], Stamp(5), NodeId(2));
    right.choose(&[(Setting::WriteQuorum, 1)], Stamp(4), NodeId(2));
    let mut merged_left = left.clone();
    let mut merged_right = right.clone();
    assert_eq!(merged_left.merge(&right, Wall(0)).len(), 2);
    assert_eq!(merged_right.merge(&left, Wall(0)).len(), 0);
    assert_eq!(merged_left, merged_right);
    assert_eq!(merged_left.digest(), merged_right.digest());
    assert_eq!(merged_left.values(3).get(Setting::ReadQuorum), 3);
}

#[test]
fn conflicting_choices_are_adjusted_to_valid_values() {
    let mut document = SettingsDocument::default();
    document.choose(&[(Setting::ReadQuorum, 3)], Stamp(1), NodeId(1));
    assert_eq!(document.values(2).get(Setting::ReadQuorum), 2);
    assert_eq!(document.values(3).get(Setting::ReadQuorum), 3);
    let mut other = SettingsDocument::default();
    other.choose(&[(Setting::RaftHeartbeatMs, 200)], Stamp(1), NodeId(2));
    document.choose(&[(Setting::ElectionTimeoutMs, 500)], Stamp(1), NodeId(1));
    document.merge(&other, Wall(0));
    assert_eq!(document.values(3).check_combination(), Ok(()));
}

#[test]
fn a_new_choice_replaces_one_made_by_a_clock_that_was_ahead() {
    let mut ahead = SettingsDocument::default();
    ahead.choose(&[(Setting::ReadQuorum, 1)], Stamp(9_000), NodeId(9));
    let mut here = ahead.clone();
    here.choose(&[(Setting::ReadQuorum, 2)], Stamp(5), NodeId(1));
    ahead.merge(&here, Wall(0));
    assert_eq!(ahead.values(3).get(Setting::ReadQuorum), 2);
    let mut forged = SettingsDocument::default();
    forged.choose(&[(Setting::ReadQuorum, 3)], Stamp(u64::MAX), NodeId(9));
    assert_eq!(here.merge(&forged, Wall(0)), []);
}

#[test]
fn the_latest_stamp_that_a_node_accepts_can_still_be_replaced() {
    let now = Wall(1_800_000_000_000_000);
    let stamps = (0..300).map(|years| Stamp::at(Wall(now.0 + years * 31_536_000_000_000)));
    let latest = stamps.take_while(|stamp| stamp.is_plausible(now)).last().unwrap();
    let mut here = SettingsDocument::default();
    here.choose(&[(Setting::ReadQuorum, 1)], latest, NodeId(9));
    let mut there = here.clone();
    here.choose(&[(Setting::ReadQuorum, 3)], Stamp::at(now), NodeId(1));
    assert_eq!(there.merge(&here, Wall(now.0 + 1_000)), [Setting::ReadQuorum]);
}

#[test]
fn only_the_quorums_that_nobody_has_chosen_follow_the_number_of_replicas() {
    let quorums = |settings: Settings| QUORUMS.map(|quorum| settings.get(quorum));
    let mut document = SettingsDocument::default();
    for (replicas, majority) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (9, 5)] {
        let changed = Settings::default().with(&[(Setting::Replicas, replicas)]).unwrap();
        assert_eq!(quorums(changed), [majority; 2]);
        assert_eq!(quorums(document.values(replicas)), [majority; 2]);
    }

    document.choose(&[(Setting::ReadQuorum, 2)], Stamp(1), NodeId(1));
    assert_eq!(quorums(document.values(7)), [2, 4]);
    assert_eq!(quorums(document.values(3).with(&[(Setting::Replicas, 7)]).unwrap()), [2, 4]);
}
