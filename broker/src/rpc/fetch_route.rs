//! The route of the `Fetch` call. It replaces the generated one, which would copy every record.

use futures::{Stream, StreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame as BodyFrame, Incoming};
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Request, Response};
use minikafka_proto::replica::replica_server::Replica;
use minikafka_proto::replica::{FetchRequest, FetchResponse};
use minikafka_wire::Frame;
use tonic::codec::Codec;
use tonic::{Status, Streaming};
use tonic_prost::ProstCodec;

use super::replica_service::ReplicaService;
use crate::fetch_codec::{CONTENT_TYPE, encode};

/// A response body whose data has several parts, which hyper sends with one vectored write.
pub(super) type ResponseBody = UnsyncBoxBody<Frame, Status>;

/// Serves one call. `limit` is the maximum size of a request message.
pub(super) async fn fetch(
    service: &ReplicaService,
    request: Request<Incoming>,
    limit: usize,
) -> Response<ResponseBody> {
    let decoder = ProstCodec::<FetchResponse, FetchRequest>::default().decoder();
    let requests = Streaming::new_request(decoder, request.into_body(), None, Some(limit));
    match service.fetch(tonic::Request::new(requests)).await {
        Ok(accepted) => {
            let mut response = Response::new(body(accepted.into_inner()));
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
            response
        }
        Err(refusal) => refusal.into_http(),
    }
}

/// Sends the messages up to the first error, and then the status as trailers.
fn body(messages: impl Stream<Item = Result<FetchResponse, Status>> + Send + 'static) -> ResponseBody {
    let ended = stream::iter([Err(Status::ok(""))]);
    let frames = messages.chain(ended).map(|message| match message {
        Ok(message) => Ok(BodyFrame::data(encode(message))),
        Err(status) => {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).map(|()| BodyFrame::trailers(trailers))
        }
    });
    // hyper stops polling a body after its trailers.
    StreamBody::new(frames).boxed_unsync()
}
