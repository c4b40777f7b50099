package engine

import (
	"context"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Place returns the server and the name of the database, or the folder and the name of its file. The result does not
// depend on the login, the options or the form of the URL.
func (p *Pool) Place() (where, name string) {
	if p.address.path == "" {
		if p.address.network == "tcp" {
			return strings.ToLower(p.address.addr), p.address.database
		}
		return p.address.addr, p.address.database
	}
	path := p.address.path
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	return filepath.Split(path)
}

// Birth returns when the file of the database was created, or on a server its table of settings, which no migration
// changes. A dump or a copied file is born again, but a snapshot of a disk is not. The time is in microseconds since
// 1970, and a server rounds it down to seconds. 0: unknown.
func (p *Pool) Birth(ctx context.Context, q Querier) int64 {
	if p.address.path == "" {
		c, err := QueryRow(ctx, q, "SELECT CAST(UNIX_TIMESTAMP(create_time) AS SIGNED) FROM information_schema.tables"+
			" WHERE table_schema = DATABASE() AND table_name = 'glimpse_setting'")
		if err != nil || c == nil {
			return 0
		}
		return c[0].Int() * 1e6
	}
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, p.address.path, 0, unix.STATX_BTIME, &s) != nil || s.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return s.Btime.Sec*1e6 + int64(s.Btime.Nsec)/1e3
}
