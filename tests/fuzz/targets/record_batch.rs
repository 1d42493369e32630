#![no_main]

use minikafka_fuzz::RECORD_BATCH as TARGET;

libfuzzer_sys::fuzz_target!(init: TARGET.write_seeds(), |data: &[u8]| {
    (TARGET.check)(data);
});
