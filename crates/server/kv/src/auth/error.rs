//! Why a change of users and roles, or the request of a user, was refused.

/// The error. It displays etcd's text (after `etcdserver: `).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
#[error("{}", self.entry().2)]
pub enum AuthError {
    /// Authentication needs a user `root`.
    RootUserNotFound,
    /// The user `root` must have the role `root`.
    RootRoleNotGranted,
    /// A user with this name exists.
    UserExists,
    /// The request is not authenticated, or the name of a new user is empty.
    UserEmpty,
    /// There is no such user.
    UserNotFound,
    /// A role with this name exists.
    RoleExists,
    /// There is no such role.
    RoleNotFound,
    /// The name of a new role is empty.
    RoleEmpty,
    /// The user may not do this.
    PermissionDenied,
    /// The user does not have the role.
    RoleNotGranted,
    /// The role does not have the permission.
    PermissionNotGranted,
    /// The change would disable `root`, or a permission is invalid.
    InvalidManagement,
    /// The user has changed since the request was authenticated.
    OldRevision,
}

/// All errors, with their numbers in encoded replies and their texts.
const ERRORS: [(AuthError, u8, &str); 13] = [
    (AuthError::RootUserNotFound, 1, "root user does not exist"),
    (AuthError::RootRoleNotGranted, 2, "root user does not have root role"),
    (AuthError::UserExists, 3, "user name already exists"),
    (AuthError::UserEmpty, 4, "user name is empty"),
    (AuthError::UserNotFound, 5, "user name not found"),
    (AuthError::RoleExists, 6, "role name already exists"),
    (AuthError::RoleNotFound, 7, "role name not found"),
    (AuthError::RoleEmpty, 8, "role name is empty"),
    (AuthError::PermissionDenied, 9, "permission denied"),
    (AuthError::RoleNotGranted, 10, "role is not granted to the user"),
    (AuthError::PermissionNotGranted, 11, "permission is not granted to the role"),
    (AuthError::InvalidManagement, 12, "invalid auth management"),
    (AuthError::OldRevision, 13, "revision of auth store is old"),
];

impl AuthError {
    fn entry(self) -> (Self, u8, &'static str) {
        let entry = ERRORS.into_iter().find(|(error, ..)| *error == self);
        entry.expect("the list is complete; the tests check it")
    }

    pub(crate) fn number(self) -> u8 {
        self.entry().1
    }

    pub(crate) fn from_number(number: u8) -> Option<Self> {
        ERRORS.into_iter().find(|(_, known, _)| *known == number).map(|(error, ..)| error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_errors_is_complete_and_in_order() {
        for (position, (error, number, _)) in ERRORS.into_iter().enumerate() {
            assert_eq!((error as usize, usize::from(number)), (position, position + 1));
            assert_eq!(AuthError::from_number(number), Some(error));
        }
        assert_eq!(AuthError::OldRevision as usize + 1, ERRORS.len(), "the last one");
    }
}
