//! The connection of the client stubs, and the calls on it.

use bytes::{Buf as _, BufMut as _, Bytes};
use http::uri::PathAndQuery;
use prost::Message;
use std::pin::Pin;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{IntoStreamingRequest, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

/// A connection for clients, whose calls can have a token.
#[derive(Clone, Debug)]
pub struct ClientChannel(InterceptedService<Channel, Login>);

/// The user of the calls of a connection.
#[derive(Clone, Debug, Default)]
pub enum Login {
    /// None.
    #[default]
    Anonymous,
    /// The user of this token.
    Token(MetadataValue<Ascii>),
    /// The user could not be authenticated, so all calls fail with this error.
    Refused(Status),
}

impl ClientChannel {
    /// A connection with a user.
    pub fn new(channel: Channel, login: Login) -> Self {
        Self(InterceptedService::new(channel, login))
    }
}

impl From<Channel> for ClientChannel {
    fn from(channel: Channel) -> Self {
        Self::new(channel, Login::Anonymous)
    }
}

impl Interceptor for Login {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match self {
            Self::Anonymous => {}
            Self::Token(token) => drop(request.metadata_mut().insert("token", token.clone())),
            Self::Refused(status) => return Err(status.clone()),
        }
        Ok(request)
    }
}

/// Makes the calls of a generated client.
#[derive(Clone, Debug)]
pub(crate) struct Stub(Grpc<InterceptedService<Channel, Login>>);

impl Stub {
    pub(crate) fn new(connection: ClientChannel) -> Self {
        Self(Grpc::new(connection.0))
    }

    pub(crate) fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    pub(crate) async fn unary<R: Message + Default>(
        &mut self,
        request: Request<impl Message>,
        path: &'static str,
    ) -> Result<Response<R>, Status> {
        let request = request.map(|message| message.encode_to_vec());
        let (metadata, message, extensions) = self.unary_encoded(request, path).await?.into_parts();
        let message = R::decode(message).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::from_parts(metadata, message, extensions))
    }

    /// Not generic, and boxed, so that `tonic`'s code is compiled once for all unary calls.
    fn unary_encoded(
        &mut self,
        request: Request<Vec<u8>>,
        path: &'static str,
    ) -> Pin<Box<dyn Future<Output = Result<Response<Bytes>, Status>> + Send + '_>> {
        Box::pin(async move {
            self.ready().await?;
            self.0.unary(request, PathAndQuery::from_static(path), RawCodec).await
        })
    }

    pub(crate) async fn server_stream<R: Message + Default + 'static>(
        &mut self,
        request: Request<impl Message + 'static>,
        path: &'static str,
    ) -> Result<Response<Streaming<R>>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static(path);
        self.0.server_streaming(request, path, ProstCodec::default()).await
    }

    pub(crate) async fn bidirectional<Q: Message + 'static, R: Message + Default + 'static>(
        &mut self,
        requests: impl IntoStreamingRequest<Message = Q>,
        path: &'static str,
    ) -> Result<Response<Streaming<R>>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static(path);
        self.0.streaming(requests.into_streaming_request(), path, ProstCodec::default()).await
    }

    async fn ready(&mut self) -> Result<(), Status> {
        self.0.ready().await.map_err(|error| Status::unavailable(error.to_string()))
    }
}

/// Passes encoded messages through.
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}
