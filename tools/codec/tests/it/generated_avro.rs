//! For generated schemas and values: the text is what fastavro reads, and writing it changes nothing.

use jiff::Timestamp;
use serde_json::Value;

use crate::converter::Converter;
use crate::samples::{Sample, parse};

/// Each file has a schema on its first line, and a sample on each further line.
const RECORDINGS: [&str; 3] = [
    include_str!("../data/generated-avro-0.jsonl"),
    include_str!("../data/generated-avro-1.jsonl"),
    include_str!("../data/generated-avro-2.jsonl"),
];

/// Whether our JSON stands for fastavro's value.
fn means(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Object(ours), Value::Object(theirs)) => {
            let has_field = |(name, value)| ours.get::<String>(name).is_some_and(|own| means(own, value));
            ours.len() == theirs.len() && theirs.iter().all(has_field)
        }
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(own, value)| means(own, value))
        }
        (Value::Number(ours), Value::Number(theirs)) if theirs.is_f64() => {
            is_same_float(ours.as_f64().unwrap(), theirs.as_f64().unwrap())
        }
        (Value::String(ours), Value::String(theirs)) => match theirs.parse::<Timestamp>() {
            Ok(instant) => ours.parse().is_ok_and(|own: Timestamp| own == instant),
            Err(_) => ours == theirs,
        },
        _ => ours == theirs,
    }
}

/// fastavro widens a float to a double, while the codec prints the fewest digits that identify the float.
fn is_same_float(ours: f64, theirs: f64) -> bool {
    let half_a_step = ours.abs().max(theirs.abs()) * 2_f64.powi(-24);
    let half_the_smallest_float = 2_f64.powi(-150);
    (ours - theirs).abs() <= half_a_step.max(half_the_smallest_float)
}

#[test]
fn records_are_read_as_fastavro_does_and_written_back_unchanged() {
    for (seed, recording) in RECORDINGS.iter().enumerate() {
        let (schema, samples) = recording.split_once('\n').unwrap();
        let converter = Converter::of_schema("root.avsc", schema, "type:Root");
        assert_eq!(samples.lines().count(), 50);

        for (index, line) in samples.lines().enumerate() {
            let sample: Sample = serde_json::from_str(line).unwrap();
            let decoded = converter.read(&sample.bytes).unwrap();

            let fields = parse(&decoded.text);
            for (name, theirs) in sample.value.as_object().unwrap() {
                let ours = fields.get(name).expect(name);
                assert!(means(ours, theirs), "seed {seed}, record {index}, {name}: {ours} is not {theirs}");
            }
            let written = converter.write(decoded.exact_text()).unwrap();
            assert_eq!(written, sample.bytes, "seed {seed}, record {index}");
        }
    }
}
