package engine

import (
	"context"
	"errors"

	"github.com/go-sql-driver/mysql"

	"glimpse/registry/base/dial"
	"glimpse/registry/image"
)

// login is the account of new connections.
type login struct{ user, password string }

// DiffersOnlyInLogin reports whether two valid URLs of a server are the same except for the user and the password.
func DiffersOnlyInLogin(a, b string) bool {
	x, y := serverURL.FindStringSubmatch(a), serverURL.FindStringSubmatch(b)
	//mutate:replace TestOnlyLoginCanChange && x[5] == y[5] =>
	return x != nil && y != nil && x[3] == y[3] && x[4] == y[4] && x[5] == y[5] && x[6] == y[6]
}

// SetLogin gives new connections the user and the password of a URL. Open connections end within connLife.
func (p *Pool) SetLogin(url string) error {
	if !DiffersOnlyInLogin(p.config.URL, url) {
		return errors.New("only the user and the password of the database can change")
	}
	m := serverURL.FindStringSubmatch(url)
	p.address.newLogin.Store(&login{image.Unescape(m[1]), image.Unescape(m[2])})
	p.EndLoginPause()
	return nil
}

// applyLogin runs before each connection.
func (a address) applyLogin(_ context.Context, c *mysql.Config) error {
	if a.newLogin == nil {
		return nil
	}
	if l := a.newLogin.Load(); l != nil {
		c.User, c.Passwd = l.user, l.password
	}
	return nil
}

// RefusesLogin reports whether the database is unreachable because the server refuses the account.
func (p *Pool) RefusesLogin() bool {
	return p.monitor != nil && isRefusal(p.monitor.cause()) && p.Fault() == dial.Fault{}
}
