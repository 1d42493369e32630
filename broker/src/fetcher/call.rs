//! The `Fetch` call of a follower. It replaces the generated client method, which would copy every record.

use futures::StreamExt;
use http_body_util::BodyExt;
use hyper::header::{self, HeaderMap};
use minikafka_proto::replica::{FetchRequest, FetchResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codec::{Codec, EncodeBody};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;
use tower::ServiceExt;

use crate::fetch_codec::{CONTENT_TYPE, Decoder, FETCH_PATH};

/// The responses of an open call.
pub(super) struct FetchResponses {
    body: Body,
    decoder: Decoder,
}

impl FetchResponses {
    /// Starts a call that sends `requests`, and waits until the leader accepts it.
    pub(super) async fn open(
        channel: Channel,
        requests: mpsc::Receiver<FetchRequest>,
    ) -> Result<FetchResponses, Status> {
        let encoder = ProstCodec::<FetchRequest, FetchResponse>::default().encoder();
        let body = EncodeBody::new_client(encoder, ReceiverStream::new(requests).map(Ok), None, None);
        let request = hyper::Request::post(FETCH_PATH)
            .version(hyper::Version::HTTP_2)
            .header(header::TE, "trailers")
            .header(header::CONTENT_TYPE, CONTENT_TYPE)
            .body(Body::new(body))
            .expect("the path and the headers are valid");
        let response = channel.oneshot(request).await.map_err(|error| Status::from_error(error.into()))?;
        check_status(response.headers())?;
        if !response.status().is_success() {
            return Err(Status::unknown(format!(
                "the peer responded with HTTP status {}",
                response.status()
            )));
        }
        Ok(FetchResponses { body: response.into_body(), decoder: Decoder::default() })
    }

    /// Returns the next message, or `None` when the leader has ended the call. It is cancel safe.
    pub(super) async fn message(&mut self) -> Result<Option<FetchResponse>, Status> {
        loop {
            if let Some(message) =
                self.decoder.decode().map_err(|error| Status::internal(error.to_string()))?
            {
                return Ok(Some(message));
            }
            let frame = match self.body.frame().await {
                Some(frame) => frame,
                None if self.decoder.is_incomplete() => {
                    return Err(Status::internal("it ended within a message"));
                }
                None => return Ok(None),
            };
            match frame?.into_data() {
                Ok(bytes) => self.decoder.push(bytes),
                Err(frame) => frame.trailers_ref().map_or(Ok(()), check_status)?,
            }
        }
    }
}

fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok).map_or(Ok(()), Err)
}
