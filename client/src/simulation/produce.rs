//! A leader's response to a write.

use bytes::Bytes;
use minikafka_model::ErrorCode;
use minikafka_model::batch::Records;
use minikafka_wire::produce::{
    PartitionData, PartitionResponse, ProduceRequest, ProduceResponse, RecordError, TopicData, TopicResponse,
};

use super::chance;
use super::network::Link;
use super::requests::code_of;
use super::world::{COMPACTED, OUTPUTS, World};

const ACKS_ALL: i16 = -1;

impl World {
    /// With acks=0 there is no response, and an error closes the connection.
    pub(super) fn produce(
        &mut self,
        link: &Link,
        version: i16,
        request: &ProduceRequest,
    ) -> Option<ProduceResponse> {
        let mut response = ProduceResponse::default();
        for topic in &request.topic_data {
            let write = |data: &PartitionData| {
                let result = self.write(link.broker, version, request, topic, data);
                let is_invalid = result == Err(ErrorCode::InvalidRecord);
                PartitionResponse {
                    index: data.index,
                    error_code: code_of(&result),
                    base_offset: result.unwrap_or(-1),
                    record_errors: if is_invalid { records_without_key(batch_of(data)) } else { Vec::new() },
                    ..Default::default()
                }
            };
            let partition_responses = topic.partition_data.iter().map(write).collect();
            let TopicData { name, topic_id, .. } = topic.clone();
            response.responses.push(TopicResponse { name, topic_id, partition_responses });
        }

        let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        if request.acks == 0 && results.any(|result| result.error_code != 0) {
            link.cut.cancel();
        }
        (request.acks != 0).then_some(response)
    }

    /// Returns the base offset of the batch.
    fn write(
        &mut self,
        broker: i32,
        version: i16,
        request: &ProduceRequest,
        topic: &TopicData,
        data: &PartitionData,
    ) -> Result<i64, ErrorCode> {
        let found = self.topics.iter().find(|(name, it)| **name == topic.name || it.id == topic.topic_id);
        let (name, replication) =
            found.map(|(name, it)| (name.clone(), it.replication)).ok_or(ErrorCode::UnknownTopicId)?;
        let old_end = self.led_by(broker, &name, data.index, -1)?.end();
        if self.is_stale(broker) {
            return Err(ErrorCode::RequestTimedOut);
        }

        let batch = batch_of(data);
        let waits_for_isr = request.acks == ACKS_ALL;
        let needed = replication.effective_min_isr().max(self.contract.required_isr(request));
        if waits_for_isr && replication.in_sync < needed {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        if name == COMPACTED && !records_without_key(batch).is_empty() {
            return Err(ErrorCode::InvalidRecord);
        }
        if let Some(id) = &request.transactional_id {
            self.verify_write(id, version, data.index, batch)?;
        }

        let index = data.index as usize;
        let base_offset = self.partitions(&name)[index].append(batch)?;
        if OUTPUTS.contains(&&*name) {
            self.check_appended(&name, index, old_end);
        }
        self.enter_appended(&name, index, old_end);

        if waits_for_isr && replication.is_stalled {
            let may_shrink = needed == replication.in_sync && chance(20);
            return Err(if may_shrink {
                ErrorCode::NotEnoughReplicasAfterAppend
            } else {
                ErrorCode::RequestTimedOut
            });
        }
        self.enter_acknowledged(replication.in_sync);
        Ok(base_offset)
    }
}

fn batch_of(data: &PartitionData) -> &Bytes {
    data.records.as_ref().expect("records")
}

fn records_without_key(batch: &Bytes) -> Vec<RecordError> {
    let records = (0..).zip(Records::of(batch).expect("a batch"));
    let error = |batch_index| RecordError {
        batch_index,
        batch_index_error_message: Some("it has no key".to_owned()),
    };
    records
        .filter(|(_, it)| it.as_ref().expect("a record").key.is_none())
        .map(|(index, _)| error(index))
        .collect()
}
