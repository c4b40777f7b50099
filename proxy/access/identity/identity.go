package identity

import (
	"context"
	"iter"
	"net"
	"net/netip"
	"time"
)

// Identity describes an authenticated caller.
type Identity struct {
	UserID, UserName       string
	ProjectID, ProjectName string
	DomainID               string // only for a domain-scoped token
	UserDomainID           string
	ProjectDomainID        string
	Roles                  []string // in lower case
	ServiceRoles           []string // roles of a valid service token in the same request; as in Glance, their case does not change
	Service                Service
	SystemScope            string    // "all" for a system-scoped token, else ""; the Image API then returns 403
	NotAdminProject        bool      // true: Keystone has an admin project, and the token is for another project
	Anonymous              bool      // true: mode none or local, the caller is an admin without a project
	Restricted             bool      // true: the token is from an application credential with access rules
	Expires                time.Time // a valid service token makes a user's token valid until it expires itself
}

// Service is an OpenStack service that forwards a user's request together with its own valid token.
type Service struct{ UserID, UserDomainID, ProjectID, ProjectDomainID string }

// Request contains the data of a request that authentication needs. Its strings are copies.
type Request struct {
	Token        string
	ServiceToken string
	Remote       netip.Addr
	Conn         Ends                      // for the mode local
	Headers      iter.Seq2[string, string] // copies of all headers, for the mode trusted-headers
	Method, Path string                    // for the access rules of application credentials
}

// Ends are the two addresses of a connection.
type Ends interface {
	LocalAddr() net.Addr
	RemoteAddr() net.Addr
}

// Authenticator identifies the caller of a request. Its errors are image.Unauthenticated for a missing, invalid or
// expired token, image.Forbidden for an account without access, and image.Unavailable if the caller can't be checked
// now.
type Authenticator interface {
	Authenticate(ctx context.Context, r Request) (Identity, error)
	// Challenge returns the WWW-Authenticate header of a 401 response, or "".
	Challenge() string
	Close() error
}

// None treats every caller as an admin without a project.
func None() Authenticator { return none{} }

type none struct{}

func (none) Authenticate(context.Context, Request) (Identity, error) {
	return Identity{Roles: []string{"admin", "member", "reader"}, Anonymous: true}, nil
}

func (none) Challenge() string { return "" }
func (none) Close() error      { return nil }
