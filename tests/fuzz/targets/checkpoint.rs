#![no_main]

use minikafka_fuzz::CHECKPOINT as TARGET;

libfuzzer_sys::fuzz_target!(init: TARGET.write_seeds(), |data: &[u8]| {
    (TARGET.check)(data);
});
