//! The `auth`, `user` and `role` commands. Names and options are those of `etcdctl`.

use super::Connection;
use super::key_requests::KeyRange;
use super::login::read_password;
use crate::failure::Failure;
use crate::output::{insert_bytes, join_lines, print, print_json, readable};
use clap::{Args, Subcommand, ValueEnum};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{AuthClient, ClientChannel};
use driftless_etcd_api::escape::escape_controls;
use driftless_etcd_client::Cluster;
use serde_json::{Map, Value, json};
use tonic::{Response, Status};

const ROOT: &str = "root";

/// Enable or disable authentication
#[derive(Subcommand)]
#[command(after_help = "\
Example:
  driftless user add root                             asks for a password
  driftless auth enable
  driftless get key --user root                       from now on, each command needs a user")]
pub(crate) enum AuthCommand {
    /// Require a user for every request. Needs the user `root`, which gets the role `root`
    Enable(OnlyConnection),
    /// Allow unauthenticated requests
    Disable(OnlyConnection),
    /// Show whether authentication is enabled
    Status(OnlyConnection),
}

/// Add, change and delete users
#[derive(Subcommand)]
pub(crate) enum UserCommand {
    Add(AddUserArguments),
    /// Delete a user
    Delete(NameArguments),
    /// Show the roles of a user
    Get(NameArguments),
    /// List all users
    List(OnlyConnection),
    /// Change a password
    Passwd(PasswordArguments),
    /// Give a role to a user
    GrantRole(UserRoleArguments),
    /// Remove a role from a user
    RevokeRole(UserRoleArguments),
}

/// Add, change and delete roles, which permit access to keys
#[derive(Subcommand)]
#[command(after_help = "\
Example: the user `app` may read and write all keys that start with app/
  driftless role add app
  driftless role grant-permission app readwrite app/ --prefix
  driftless user grant-role app app")]
pub(crate) enum RoleCommand {
    /// Add a role without permissions
    Add(NameArguments),
    /// Delete a role, and remove it from all users
    Delete(NameArguments),
    /// Show the permissions of a role
    Get(NameArguments),
    /// List all roles
    List(OnlyConnection),
    GrantPermission(GrantPermissionArguments),
    RevokePermission(RevokePermissionArguments),
}

#[derive(Args)]
pub(crate) struct OnlyConnection {
    #[command(flatten)]
    connection: Connection,
}

#[derive(Args)]
pub(crate) struct NameArguments {
    /// The name
    name: String,
    #[command(flatten)]
    connection: Connection,
}

/// Add a user
#[derive(Args)]
pub(crate) struct AddUserArguments {
    /// The name, and perhaps the password; otherwise it is asked for
    #[arg(value_name = "NAME[:PASSWORD]")]
    name: String,
    /// The password
    #[arg(long, value_name = "PASSWORD", conflicts_with = "no_password")]
    new_user_password: Option<String>,
    /// The user is authenticated only by the common name of a certificate
    #[arg(long)]
    no_password: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Args)]
pub(crate) struct PasswordArguments {
    /// The user
    name: String,
    /// The new password; otherwise it is asked for
    #[arg(long, value_name = "PASSWORD")]
    new_user_password: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Args)]
pub(crate) struct UserRoleArguments {
    /// The user
    name: String,
    /// The role
    role: String,
    #[command(flatten)]
    connection: Connection,
}

/// Permit a role to read or write keys
#[derive(Args)]
pub(crate) struct GrantPermissionArguments {
    /// The role
    role: String,
    /// What it may do
    #[arg(value_name = "ACCESS")]
    access: Access,
    #[command(flatten)]
    keys: KeyRange,
    #[command(flatten)]
    connection: Connection,
}

/// Remove the permission for exactly these keys
#[derive(Args)]
pub(crate) struct RevokePermissionArguments {
    /// The role
    role: String,
    #[command(flatten)]
    keys: KeyRange,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Access {
    Read,
    Write,
    Readwrite,
}

pub(super) async fn run_auth(command: AuthCommand) -> Result<(), Failure> {
    match command {
        AuthCommand::Enable(OnlyConnection { connection }) => enable(&connection).await,
        AuthCommand::Disable(OnlyConnection { connection }) => {
            change(
                &connection,
                "auth disable",
                "authentication is disabled",
                async |cluster, client| {
                    client.auth_disable(cluster.request(pb::AuthDisableRequest {})).await
                },
            )
            .await
        }
        AuthCommand::Status(OnlyConnection { connection }) => {
            let status = read(&connection, "auth status", async |cluster, client| {
                client.auth_status(cluster.request(pb::AuthStatusRequest {})).await
            })
            .await?;
            let pb::AuthStatusResponse { enabled, auth_revision, .. } = status;
            if connection.json {
                return print_json(&json!({ "enabled": enabled, "auth_revision": auth_revision }));
            }
            let state = if enabled { "enabled" } else { "disabled" };
            print(&format!("authentication is {state}, at auth revision {auth_revision}\n"))
        }
    }
}

pub(super) async fn run_user(command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Add(arguments) => add_user(arguments).await,
        UserCommand::Delete(NameArguments { name, connection }) => {
            let (what, done) = (format!("user delete {name}"), format!("user {name} is deleted"));
            let request = pb::AuthUserDeleteRequest { name };
            change(&connection, &what, &done, async |cluster, client| {
                client.user_delete(cluster.request(request.clone())).await
            })
            .await
        }
        UserCommand::Get(NameArguments { name, connection }) => {
            let what = format!("user get {name}");
            let request = pb::AuthUserGetRequest { name };
            let user = read(&connection, &what, async |cluster, client| {
                client.user_get(cluster.request(request.clone())).await
            })
            .await?;
            print_names(&connection, "roles", &user.roles)
        }
        UserCommand::List(OnlyConnection { connection }) => {
            let users = read(&connection, "user list", async |cluster, client| {
                client.user_list(cluster.request(pb::AuthUserListRequest {})).await
            })
            .await?;
            print_names(&connection, "users", &users.users)
        }
        UserCommand::Passwd(PasswordArguments { name, new_user_password, connection }) => {
            let password = new_password(&name, new_user_password)?;
            let (what, done) =
                (format!("user passwd {name}"), format!("user {name} has a new password"));
            let request = pb::AuthUserChangePasswordRequest {
                name,
                password,
                hashed_password: String::new(),
            };
            change(&connection, &what, &done, async |cluster, client| {
                client.user_change_password(cluster.request(request.clone())).await
            })
            .await
        }
        UserCommand::GrantRole(UserRoleArguments { name, role, connection }) => {
            let what = format!("user grant-role {name} {role}");
            let done = format!("user {name} has the role {role}");
            let request = pb::AuthUserGrantRoleRequest { user: name, role };
            change(&connection, &what, &done, async |cluster, client| {
                client.user_grant_role(cluster.request(request.clone())).await
            })
            .await
        }
        UserCommand::RevokeRole(UserRoleArguments { name, role, connection }) => {
            let what = format!("user revoke-role {name} {role}");
            let done = format!("user {name} no longer has the role {role}");
            let request = pb::AuthUserRevokeRoleRequest { name, role };
            change(&connection, &what, &done, async |cluster, client| {
                client.user_revoke_role(cluster.request(request.clone())).await
            })
            .await
        }
    }
}

pub(super) async fn run_role(command: RoleCommand) -> Result<(), Failure> {
    match command {
        RoleCommand::Add(NameArguments { name, connection }) => {
            let (what, done) = (format!("role add {name}"), format!("role {name} is added"));
            let request = pb::AuthRoleAddRequest { name };
            change(&connection, &what, &done, async |cluster, client| {
                client.role_add(cluster.request(request.clone())).await
            })
            .await
        }
        RoleCommand::Delete(NameArguments { name, connection }) => {
            let (what, done) = (format!("role delete {name}"), format!("role {name} is deleted"));
            let request = pb::AuthRoleDeleteRequest { role: name };
            change(&connection, &what, &done, async |cluster, client| {
                client.role_delete(cluster.request(request.clone())).await
            })
            .await
        }
        RoleCommand::Get(NameArguments { name, connection }) => {
            let what = format!("role get {name}");
            let request = pb::AuthRoleGetRequest { role: name };
            let role = read(&connection, &what, async |cluster, client| {
                client.role_get(cluster.request(request.clone())).await
            })
            .await?;
            print_permissions(&connection, &role.perm)
        }
        RoleCommand::List(OnlyConnection { connection }) => {
            let roles = read(&connection, "role list", async |cluster, client| {
                client.role_list(cluster.request(pb::AuthRoleListRequest {})).await
            })
            .await?;
            print_names(&connection, "roles", &roles.roles)
        }
        RoleCommand::GrantPermission(arguments) => {
            let GrantPermissionArguments { role, access, keys, connection } = arguments;
            let (key, range_end) = keys.bounds();
            let perm_type = match access {
                Access::Read => pb::PermissionType::Read,
                Access::Write => pb::PermissionType::Write,
                Access::Readwrite => pb::PermissionType::Readwrite,
            } as i32;
            let what = format!("role grant-permission {role}");
            let done = format!("role {role} has the permission");
            let perm = Some(pb::Permission { perm_type, key, range_end });
            let request = pb::AuthRoleGrantPermissionRequest { name: role, perm };
            change(&connection, &what, &done, async |cluster, client| {
                client.role_grant_permission(cluster.request(request.clone())).await
            })
            .await
        }
        RoleCommand::RevokePermission(arguments) => {
            let RevokePermissionArguments { role, keys, connection } = arguments;
            let (key, range_end) = keys.bounds();
            let what = format!("role revoke-permission {role}");
            let done = format!("role {role} no longer has the permission");
            let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
            change(&connection, &what, &done, async |cluster, client| {
                client.role_revoke_permission(cluster.request(request.clone())).await
            })
            .await
        }
    }
}

/// Enables authentication. Like `etcdctl`, it first gives the role `root` to the user `root`.
async fn enable(connection: &Connection) -> Result<(), Failure> {
    let enabled = "authentication is enabled";
    change(connection, "auth enable", enabled, async |cluster, client| {
        let enable = async |client: &mut AuthClient| {
            client.auth_enable(cluster.request(pb::AuthEnableRequest {})).await
        };
        match enable(client).await {
            Err(status) if status.message().ends_with("root user does not have root role") => {
                let role = pb::AuthRoleAddRequest { name: ROOT.to_owned() };
                match client.role_add(cluster.request(role)).await {
                    Err(status) if !status.message().ends_with("role name already exists") => {
                        return Err(status);
                    }
                    _ => {}
                }
                let grant =
                    pb::AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() };
                client.user_grant_role(cluster.request(grant)).await?;
                enable(client).await
            }
            result => result,
        }
    })
    .await
}

async fn add_user(arguments: AddUserArguments) -> Result<(), Failure> {
    let AddUserArguments { name, new_user_password, no_password, connection } = arguments;
    let (name, password) = match name.split_once(':') {
        _ if no_password => (name, String::new()),
        Some((name, password)) if new_user_password.is_none() => {
            (name.to_owned(), new_password(name, Some(password.to_owned()))?)
        }
        _ => {
            let password = new_password(&name, new_user_password)?;
            (name, password)
        }
    };
    let (what, done) = (format!("user add {name}"), format!("user {name} is added"));
    let options = Some(pb::UserAddOptions { no_password });
    let request =
        pb::AuthUserAddRequest { name, password, options, hashed_password: String::new() };
    change(&connection, &what, &done, async |cluster, client| {
        client.user_add(cluster.request(request.clone())).await
    })
    .await
}

fn new_password(name: &str, given: Option<String>) -> Result<String, Failure> {
    let password = match given {
        Some(password) => password,
        None => read_password(&format!("New password of {name}: "))?,
    };
    if password.is_empty() {
        return Err(Failure::new(format!(
            "the password of {name} is empty, and would never log in: give one, or add a user for certificates \
             with --no-password"
        )));
    }
    Ok(password)
}

/// Sends a request that changes users or roles.
async fn change(
    connection: &Connection,
    what: &str,
    done: &str,
    call: impl AsyncFn(&Cluster, &mut AuthClient) -> Result<Response<pb::AuthChangeResponse>, Status>,
) -> Result<(), Failure> {
    let cluster = connection.cluster()?;
    cluster
        .write(what, async |channel: ClientChannel| {
            call(&cluster, &mut AuthClient::new(channel).max_decoding_message_size(usize::MAX))
                .await
        })
        .await?;
    if connection.json {
        print_json(&json!({}))
    } else {
        print(&format!("{}\n", escape_controls(done)))
    }
}

async fn read<T>(
    connection: &Connection,
    what: &str,
    call: impl AsyncFn(&Cluster, &mut AuthClient) -> Result<Response<T>, Status>,
) -> Result<T, Failure> {
    let cluster = connection.cluster()?;
    let answer = cluster
        .read(what, async |channel: ClientChannel| {
            call(&cluster, &mut AuthClient::new(channel).max_decoding_message_size(usize::MAX))
                .await
        })
        .await?;
    Ok(answer.into_inner())
}

fn print_names(connection: &Connection, what: &str, names: &[String]) -> Result<(), Failure> {
    if connection.json {
        return print_json(&json!({ what: names }));
    }
    if names.is_empty() {
        print(&format!("no {what}\n"))
    } else {
        print(&format!("{}\n", join_lines(names)))
    }
}

fn print_permissions(
    connection: &Connection,
    permissions: &[pb::Permission],
) -> Result<(), Failure> {
    let access = |permission: &pb::Permission| match permission.perm_type {
        0 => "read",
        1 => "write",
        _ => "readwrite",
    };
    if connection.json {
        let permission = |permission: &pb::Permission| {
            let mut object = Map::new();
            object.insert("access".to_owned(), access(permission).into());
            insert_bytes(&mut object, "key", &permission.key);
            insert_bytes(&mut object, "range_end", &permission.range_end);
            Value::from(object)
        };
        let permissions: Vec<Value> = permissions.iter().map(permission).collect();
        return print_json(&json!({ "permissions": permissions }));
    }
    if permissions.is_empty() {
        return print("no permissions\n");
    }
    permissions.iter().try_for_each(|permission| {
        let keys = match &permission.range_end[..] {
            b"" => readable(&permission.key),
            b"\0" => format!("from {} on", readable(&permission.key)),
            end => format!("from {} to before {}", readable(&permission.key), readable(end)),
        };
        print(&format!("{:9}  {keys}\n", access(permission)))
    })
}
