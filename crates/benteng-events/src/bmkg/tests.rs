//! Documents of BMKG, each as short as it can be.

use benteng_telemetry::Micros;
use proptest::prelude::*;

use super::*;
use crate::event::{Event, Severity};

const LATEST: &str = r#"{"Infogempa":{"gempa":{"Tanggal":"23 Mei 2022","Jam":"19:32:02 WIB",
    "DateTime":"2022-05-23T12:32:02+00:00","Coordinates":"-4.61,102.75","Lintang":"4.61 LS","Bujur":"102.75 BT",
    "Magnitude":"4.9","Kedalaman":"41 km","Wilayah":"Pusat gempa di laut","Potensi":"Tidak berpotensi tsunami"}}}"#;
/// As the feed was in 2019: other order of coordinates, no time of UTC.
const OLD: &str = "<?xml version='1.0'?><Infogempa><gempa><Tanggal>23-May-22</Tanggal><Jam>19:32:02 WIB</Jam>
    <point><coordinates>102.75,-4.61</coordinates></point><Lintang>4.61 LS</Lintang><Bujur>102.75 BT</Bujur>
    <Magnitude>4.9 SR</Magnitude><Wilayah1>Pusat gempa di laut</Wilayah1></gempa></Infogempa>";
const LAST: &str = "<Infogempa><gempa><eventid>bmg2026uwjg</eventid><waktu>2022/05/23  12:32:02.000</waktu>
    <lintang>-4.61</lintang><bujur>102,75</bujur><mag>4.9</mag><area>Pusat gempa di laut</area></gempa></Infogempa>";
const STATIONS: &str = r#"<!DOCTYPE shakemap-data [<!ENTITY a "b"><!ELEMENT earthquake EMPTY>]><shakemap-data>
    <earthquake id="20220523193202" lat="-4.61" lon="102,75" mag="4.9" year="2022" month="05" day="23" hour="19"
    minute="32" second="02" timezone="WIB" locstring="Pusat gempa di laut"/></shakemap-data>"#;
const PAGE: &str = "<html><body><pre>Latitude : -11 until 6
Date        Time           Lat      Lon     Dep M    MT   Region
2022/05/23  12:32:02.000   4.61 S  102.75 E  41 4.9   <a href=viewfm.php?strike1=1>Yes</a> <a href=\"x\">Pusat gempa di laut </a>
2022/05/23  12:99:02.000   4.61 S  102.75 E  41 4.9   -   <a href=\"x\">Pusat</a>
2022/05/23
</pre></html>";

fn one(text: &str) -> Event {
    let mut decoded = decode(text.as_bytes());
    assert!(decoded.flaws.is_empty(), "{:?}", decoded.flaws);
    assert_eq!(decoded.events.len(), 1, "{:?}", decoded.refused);
    decoded.events.pop().expect("one event")
}

#[test]
fn all_documents_tell_of_the_same_earthquake() {
    for (text, id) in [
        (LATEST, "20220523193202"),
        (OLD, "20220523193202"),
        (LAST, "bmg2026uwjg"),
        (STATIONS, "20220523193202"),
        (PAGE, "74e5c5e9882b80c20f4b67184390dd4a"),
    ] {
        let event = one(text);
        assert_eq!((&*event.id, &*event.source, &*event.kind), (id, "bmkg", "earthquake"), "{text}");
        assert_eq!(event.happened, Micros(1_653_309_122_000_000), "{text}");
        assert_eq!((event.latitude, event.longitude), (Some(-4.61), Some(102.75)), "{text}");
        assert_eq!((event.place.as_deref(), event.severity), (Some("Pusat gempa di laut"), Severity::Minor));
        assert_eq!(event.title, "Gempa M 4.9, Pusat gempa di laut");
        assert!(serde_json::from_str::<serde_json::Value>(&event.payload).is_ok());
    }
}

#[test]
fn severity_follows_magnitude_and_tsunami() {
    for (from, to, severity) in [
        ("\"4.9\"", "\"5,0\"", Severity::Moderate),
        ("\"4.9\"", "6.9", Severity::Severe),
        ("\"4.9\"", "\"7.0\"", Severity::Extreme),
        ("\"4.9\"", "\"?\"", Severity::Unknown),
        ("Tidak berpotensi", "Berpotensi", Severity::Extreme),
        ("Tidak", "tdk", Severity::Minor),
        ("Tidak", "Tdk.", Severity::Minor),
        ("Tidak berpotensi tsunami", "Berpotensi tsunami, warga tidak ke pantai", Severity::Extreme),
        ("Tidak berpotensi tsunami", "Potensi TSUNAMI warga tdk ke pantai", Severity::Extreme),
        ("Tidak", "Tdk dirasakan namun", Severity::Extreme),
        ("Tidak", "Tdk berpotensi tsunami di Jawa, di Buton", Severity::Extreme),
        ("berpotensi", "berpotensi menimbulkan", Severity::Minor),
        ("berpotensi", "ada ancaman", Severity::Minor),
        ("Tidak berpotensi tsunami", "Potensi tsunami: tidak ada", Severity::Minor),
    ] {
        assert_eq!(one(&LATEST.replace(from, to)).severity, severity, "{to}");
    }
}

#[test]
fn south_that_is_said_twice_is_not_north() {
    assert_eq!(one(&LATEST.replace("4.61 LS", "-4.61 LS")).latitude, Some(-4.61));
}

#[test]
fn rows_that_cannot_be_read_cost_no_others() {
    let decoded = decode(PAGE.as_bytes());
    let why: Vec<_> = decoded.refused.iter().map(|refused| (refused.at, &*refused.why)).collect();
    assert_eq!(why[0], (2, "\"2022/05/23 12:99:02.000\" is no time"));
    assert!(why[1].1.contains("fewer than nine columns"));
}

#[test]
fn intensities_are_events_of_their_own() {
    let file = r#"<info evid="20210416074207"><tag name="map_bound" value="119.0/123.0/-5.0/-1.0"/>
        <tag name="mi_max" value="6.2"/></info>"#;
    let event = one(file);
    assert_eq!((&*event.id, event.severity), ("20210416074207-intensity", Severity::Moderate));
    assert_eq!((event.latitude, event.longitude), (Some(-3.0), Some(121.0)));
    assert_eq!(event.happened, Micros(1_618_533_727_000_000));
}

#[test]
fn what_tells_of_no_earthquake_is_refused_with_a_reason() {
    for (text, why) in [
        ("{\"Infogempa\":{\"gempa\":{\"Jam\":\"1\"}}}", "`Tanggal`"),
        ("{", "as JSON"),
        ("", "neither JSON nor XML"),
        ("<shakemap_grid/>", "grid"),
        ("<html>404</html>", "`<pre>`"),
        ("<Infogempa><gempa>", "breaks off"),
        ("<info evid=\"2021041607420é\"><tag name=\"mi_max\" value=\"1\"/></info>", "`evid`"),
    ] {
        let decoded = decode(text.as_bytes());
        assert!(
            decoded.events.is_empty() && decoded.refused[0].why.contains(why),
            "{text}: {:?}",
            decoded.refused
        );
    }
}

proptest! {
    #[test]
    fn garbage_and_changed_documents_never_panic(garbage: Vec<u8>, at in 0..400_usize, octet: u8) {
        decode(&garbage);
        for text in [LATEST, OLD, LAST, STATIONS, PAGE] {
            let mut body = text.as_bytes().to_vec();
            let at = at % body.len();
            body[at] = octet;
            decode(&body);
            decode(&body[..at]);
        }
    }
}
