//! The calls into the system's Kerberos library.
//!
//! `libgssapi` wraps all of them but `gss_acquire_cred_from`, which reads credentials from a given keytab. Listeners may have a keytab
//! each, and `libgssapi` reads only the one that the environment names.

use std::{ffi::CString, ptr};

use libgssapi::{
    context::{ClientCtx, CtxFlags, SecurityContext, ServerCtx},
    credential::Cred,
    error::{Error as Status, MajorFlags},
    name::Name,
    oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE, GSS_NT_KRB5_PRINCIPAL, Oid},
};
use libgssapi_sys::{
    _GSS_C_INDEFINITE, GSS_C_ACCEPT, GSS_C_INITIATE, GSS_S_COMPLETE, gss_OID_desc,
    gss_OID_set_desc, gss_acquire_cred_from, gss_buffer_desc, gss_import_name,
    gss_key_value_element_desc, gss_key_value_set_desc, gss_name_t, gss_release_name,
};

use super::{GssError, KeytabPrincipal, TicketSource};

pub(super) const IS_PRESENT: bool = true;

/// The number at which the Kerberos library's error codes begin.
const KERBEROS_ERRORS: u32 = (-1_765_328_384_i32).cast_unsigned();

/// The errors for an account or a ticket that is not valid yet, and for a replayed ticket. Apache Kafka treats these as temporary.
const TEMPORARY: [u32; 3] = [21, 33, 34];

#[derive(Debug)]
pub(super) enum GssContext {
    Server(ServerCtx),
    Client(ClientCtx),
}

impl From<Status> for GssError {
    fn from(status: Status) -> Self {
        Self {
            reason: status.to_string(),
            keytab: None,
            is_temporary: TEMPORARY.contains(&status.minor.wrapping_sub(KERBEROS_ERRORS)),
        }
    }
}

impl GssContext {
    /// Creates the context that authenticates a client to the owner of these keys.
    pub(super) fn accept(keys: &KeytabPrincipal) -> Result<Self, GssError> {
        let keytab = keys.keytab.as_deref().map(|path| ("keytab", path));
        let store: Vec<_> = keytab.into_iter().collect();
        let credentials = acquire(Some(&keys.principal), GSS_C_ACCEPT, &store)?;
        Ok(Self::Server(ServerCtx::new(Some(credentials))))
    }

    /// Creates the context for authenticating to a service on another host.
    pub(super) fn initiate(
        tickets: &TicketSource,
        service: &str,
        host: &str,
    ) -> Result<Self, GssError> {
        let credentials = match tickets {
            TicketSource::ByKeys(KeytabPrincipal { keytab, principal }) => {
                // Tickets are cached in memory, and the Kerberos library renews them with the keytab.
                let cache = format!("MEMORY:{principal}");
                let keytab = keytab.as_deref().map(|path| ("client_keytab", path));
                let store: Vec<_> = keytab.into_iter().chain([("ccache", &*cache)]).collect();
                acquire(Some(principal), GSS_C_INITIATE, &store)?
            }
            TicketSource::In(cache) => {
                let cache = cache.as_deref().map(|name| ("ccache", name));
                let store: Vec<_> = cache.into_iter().collect();
                acquire(None, GSS_C_INITIATE, &store)?
            }
        };
        let name = format!("{service}@{host}");
        let name = Name::new(name.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE))?;
        let flags = CtxFlags::GSS_C_MUTUAL_FLAG | CtxFlags::GSS_C_INTEG_FLAG;
        let context = ClientCtx::new(Some(credentials), name, flags, Some(GSS_MECH_KRB5));
        Ok(Self::Client(context))
    }

    /// Takes the other side's token, and returns the token to send back, which may be empty.
    pub(super) fn step(&mut self, token: Option<&[u8]>) -> Result<Vec<u8>, GssError> {
        let token = match self {
            Self::Server(context) => context.step(token.unwrap_or_default(), None)?,
            Self::Client(context) => context.step(token, None)?,
        };
        Ok(token.map(|it| it.to_vec()).unwrap_or_default())
    }

    pub(super) fn is_complete(&self) -> bool {
        match self {
            Self::Server(context) => context.is_complete(),
            Self::Client(context) => context.is_complete(),
        }
    }

    /// Signs a message.
    pub(super) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        let wrapped = match self {
            Self::Server(context) => context.wrap(false, message)?,
            Self::Client(context) => context.wrap(false, message)?,
        };
        Ok(wrapped.to_vec())
    }

    pub(super) fn unwrap(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        let unwrapped = match self {
            Self::Server(context) => context.unwrap(message)?,
            Self::Client(context) => context.unwrap(message)?,
        };
        Ok(unwrapped.to_vec())
    }

    /// Returns the principal in the client's ticket.
    pub(super) fn client(&self) -> Result<String, GssError> {
        let name = match self {
            Self::Server(context) => context.source_name()?,
            Self::Client(context) => context.source_name()?,
        };
        Ok(String::from_utf8_lossy(&name.display_name()?).into_owned())
    }
}

/// Returns the default realm of `krb5.conf`, or an empty string if it has none.
pub(super) fn default_realm() -> String {
    // The Kerberos library appends the default realm to a name that has none, so a dummy name reveals that realm.
    let name = Name::new(b"a", Some(GSS_NT_KRB5_PRINCIPAL))
        .and_then(|name| name.canonicalize(Some(GSS_MECH_KRB5)))
        .and_then(|name| name.display_name());
    let name = name.map(|name| String::from_utf8_lossy(&name).into_owned());
    let name = name.unwrap_or_default();
    name.split_once('@').map_or_else(String::new, |(_, realm)| realm.to_owned())
}

fn describe(oid: &Oid<'static>) -> gss_OID_desc {
    gss_OID_desc {
        length: u32::try_from(oid.len()).unwrap_or_default(),
        elements: oid.as_ptr().cast_mut().cast(),
    }
}

fn checked(major: u32, minor: u32) -> Result<(), GssError> {
    match major {
        GSS_S_COMPLETE => Ok(()),
        _ => Err(GssError::from(Status { major: MajorFlags::from_bits_retain(major), minor })),
    }
}

/// Acquires Kerberos credentials. `store` says where they are, by the keys that MIT Kerberos defines.
fn acquire(principal: Option<&str>, usage: u32, store: &[(&str, &str)]) -> Result<Cred, GssError> {
    let text = |text: &str| {
        CString::new(text).map_err(|_| GssError::new(format!("{text:?} has a zero byte")))
    };
    let pairs = store.iter().map(|(key, value)| Ok((text(key)?, text(value)?)));
    let pairs = pairs.collect::<Result<Vec<_>, GssError>>()?;
    let elements = pairs.iter().map(|(key, value)| gss_key_value_element_desc {
        key: key.as_ptr(),
        value: value.as_ptr(),
    });
    let mut elements: Vec<_> = elements.collect();
    let store = gss_key_value_set_desc {
        count: u32::try_from(elements.len()).unwrap_or_default(),
        elements: elements.as_mut_ptr(),
    };
    let mut mechanism = describe(&GSS_MECH_KRB5);
    let mut mechanisms = gss_OID_set_desc { count: 1, elements: &raw mut mechanism };
    let name = principal.map(RawName::new).transpose()?;
    let mut minor = 0;
    let mut credentials = ptr::null_mut();
    // SAFETY: everything that is pointed to lives until the call is over, and the Kerberos library keeps none of it.
    let major = unsafe {
        gss_acquire_cred_from(
            &raw mut minor,
            name.as_ref().map_or(ptr::null_mut(), |name| name.0),
            _GSS_C_INDEFINITE,
            &raw mut mechanisms,
            i32::try_from(usage).unwrap_or_default(),
            &raw const store,
            &raw mut credentials,
            ptr::null_mut(),
            ptr::null_mut(),
        )
    };
    checked(major, minor)?;
    // SAFETY: the call has just created the credentials, and nothing else owns them.
    Ok(unsafe { Cred::from_c(credentials) })
}

/// A principal in the form that `gss_acquire_cred_from` takes.
struct RawName(gss_name_t);

impl RawName {
    fn new(principal: &str) -> Result<Self, GssError> {
        let mut text = gss_buffer_desc {
            length: principal.len(),
            value: principal.as_ptr().cast_mut().cast(),
        };
        let mut kind = describe(&GSS_NT_KRB5_PRINCIPAL);
        let mut minor = 0;
        let mut name = ptr::null_mut();
        // SAFETY: the Kerberos library copies the text, and does not write to it.
        let major =
            unsafe { gss_import_name(&raw mut minor, &raw mut text, &raw mut kind, &raw mut name) };
        checked(major, minor)?;
        Ok(Self(name))
    }
}

impl Drop for RawName {
    fn drop(&mut self) {
        let mut minor = 0;
        // SAFETY: the name was made by `new`, and is not used after this.
        unsafe { gss_release_name(&raw mut minor, &raw mut self.0) };
    }
}
