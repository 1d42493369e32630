//! How a request type declares its permissions (`Authorize`), and the result of the check (`Verdict`).

use minikafka_model::ErrorCode;
use minikafka_wire::Request;

use super::access::Access;

/// Declares the permissions of a request. `Call::read` decodes only request types that implement this trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not declare its permissions",
    note = "implement `Authorize` for it in broker/src/kafka/authorization"
)]
pub(crate) trait Authorize: Request<Response: Send + 'static> {
    /// Checks the request, and removes the items that the client may not access.
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response>;
}

/// Adds the errors of removed items to a response, or removes what the client may not see.
pub(crate) type Amendment<R> = Box<dyn FnOnce(&mut R) + Send>;

/// The result of authorizing a request whose response has the type `R`.
pub(crate) enum Verdict<R> {
    /// Run the handler.
    Allow,
    /// Run the handler and amend its response.
    Amend(Amendment<R>),
    /// Send this response without running the handler.
    Deny(R),
}

impl<R: Default + 'static> Verdict<R> {
    /// Denies the entire request if `check` failed. `fail` puts the error into a default response.
    pub(super) fn require(check: Result<(), ErrorCode>, fail: impl FnOnce(&mut R, i16)) -> Self {
        let Err(code) = check else { return Verdict::Allow };
        let mut response = R::default();
        fail(&mut response, code.code());
        Verdict::Deny(response)
    }

    /// Authorizes each item of a request separately, and removes those that fail `check`. `fail` adds a
    /// removed item and its error code to the response. If every item is removed, the handler does not run.
    pub(super) fn each<T: Send + 'static>(
        items: &mut Vec<T>,
        check: impl Fn(&T) -> Result<(), ErrorCode>,
        fail: impl Fn(&mut R, T, i16) + Send + 'static,
    ) -> Self {
        let mut denied = Vec::new();
        for item in std::mem::take(items) {
            match check(&item) {
                Ok(()) => items.push(item),
                Err(code) => denied.push((item, code.code())),
            }
        }
        let verdict = match (denied.is_empty(), items.is_empty()) {
            (true, _) => return Verdict::Allow,
            (false, true) => Verdict::Deny(R::default()),
            (false, false) => Verdict::Allow,
        };
        verdict.then(move |response| denied.into_iter().for_each(|(item, code)| fail(response, item, code)))
    }

    /// Like [`Verdict::then`], for an edit that depends on the client's permissions.
    pub(super) fn filter(self, access: &Access, edit: impl FnOnce(&mut R, &Access) + Send + 'static) -> Self {
        let access = access.clone();
        self.then(move |response| edit(response, &access))
    }

    /// Adds an edit of the response, which runs after any earlier edits.
    pub(super) fn then(self, edit: impl FnOnce(&mut R) + Send + 'static) -> Self {
        match self {
            Verdict::Allow => Verdict::Amend(Box::new(edit)),
            Verdict::Amend(first) => Verdict::Amend(Box::new(|response| {
                first(response);
                edit(response);
            })),
            Verdict::Deny(mut response) => {
                edit(&mut response);
                Verdict::Deny(response)
            }
        }
    }
}

/// Returns Kafka's default message for an error that authorization produces.
pub(super) fn message(code: i16) -> Option<String> {
    let text = match ErrorCode::from_code(code)? {
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::UnknownTopicId => "This server does not host this topic ID.",
        _ => return None,
    };
    Some(text.to_owned())
}
