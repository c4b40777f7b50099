package checksums

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/registry/base/bounded"
)

// maxFile limits a list, a signature and a keyring, in bytes. Debian's largest keyring has 30 MB.
const maxFile = 64 << 20

// place is the URL of a file on a web server. Without a scheme, Path is the path of a local file.
type place struct{ url.URL }

var urlStart = regexp.MustCompile(`^(?i)([a-z][a-z0-9+.-]*://|file:/)`)

// parsePlace returns errors without the URL, which may hold a password.
func parsePlace(text string) (place, error) {
	if !urlStart.MatchString(text) {
		return place{url.URL{Path: text}}, nil
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return place{}, imageapi.Errorf(imageapi.Usage, "the URL is not valid")
	case u.Scheme == "http" || u.Scheme == "https":
		return place{*u}, nil
	case u.Scheme != "file":
		return place{}, imageapi.Errorf(imageapi.Usage, "URLs with %s:// are not supported; use https://, or download the file", u.Scheme)
	case u.Host != "" && u.Host != "localhost":
		return place{}, imageapi.Errorf(imageapi.Usage, "a file URL needs three slashes and the whole path, as in file:///srv/name")
	}
	return place{url.URL{Path: u.Path}}, nil
}

// downloadPage follows the name of a file in the URLs of SourceForge.
const downloadPage = "/download"

// withEnding appends an ending to the name of the file, for example to find its signature.
func (p place) withEnding(ending string) place {
	add := func(path string) string {
		if name, ok := strings.CutSuffix(path, downloadPage); ok && p.Scheme != "" {
			return name + ending + downloadPage
		}
		return path + ending
	}
	if p.Path = add(p.Path); p.RawPath != "" {
		p.RawPath = add(p.RawPath)
	}
	return p
}

// folder returns the absolute path of the file's folder, with a slash at the end.
func (p place) folder() string {
	path := strings.TrimSuffix(p.Path, downloadPage)
	if p.Scheme == "" {
		path, _ = filepath.Abs(p.Path) // without a folder, the other rules for names still apply
	}
	return path[:strings.LastIndexByte(path, '/')+1]
}

// readList also returns the place to which the server has redirected. A cut list can only lack the right hash.
func (s search) readList(ctx context.Context, at place) (text []byte, target place, err error) {
	text, f, err := s.read(ctx, at, fetch.Options{DetectsCut: true})
	if f.Age > 0 {
		s.warnf("the list of checksums may be old: a cache has sent its copy from %s ago, although the request forbids that", f.Age)
	}
	if n := len(f.Redirects); n > 0 {
		at = place{*f.Redirects[n-1]}
	}
	return text, at, err
}

// read returns the content of a file, and the description of its download.
func (s search) read(ctx context.Context, at place, o fetch.Options) (text []byte, f fetch.File, err error) {
	if at.Scheme == "" {
		f.Body, err = os.Open(at.Path)
	} else {
		f, err = s.web.Get(ctx, at.String(), o)
	}
	if err == nil {
		defer f.Body.Close()
		text, err = readAll(f.Body)
	}
	return text, f, imageapi.DownloadError(err)
}

func readAll(r io.Reader) ([]byte, error) {
	text, err := bounded.ReadAll(r, maxFile)
	if errors.Is(err, bounded.ErrTooLarge) {
		return nil, fmt.Errorf("the file has more than %d MiB", maxFile>>20)
	}
	return text, err
}
