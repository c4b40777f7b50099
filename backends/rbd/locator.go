//go:build ceph

package rbd

import (
	"net/url"
	"strings"

	"glimpse/backends"
)

// snapshotName is the name that Glance, Nova and Cinder expect.
const snapshotName = "snap"

// FSID returns the id of the cluster if the Ceph configuration contains it, or "". It contacts no monitor.
func (c Config) FSID() string {
	if conn, err := newConnection(c, oneThread); err == nil {
		if text, err := conn.GetConfigOption("fsid"); err == nil && strings.Trim(text, "0-") != "" {
			return text
		}
	}
	return ""
}

// Owns recognizes the locations in the pool; see the function Owns.
func (c Config) Owns() func(backends.Locator) bool { return Owns(c.FSID(), c.Pool) }

func (p imageRef) locator() backends.Locator {
	if p.snapshot == "" {
		return backends.NewLocator(scheme + p.image)
	}
	return backends.NewLocator(scheme + quotePart(p.fsid) + "/" + quotePart(p.pool) + "/" + quotePart(p.image) + "/" + quotePart(p.snapshot))
}

// quotePart escapes the same characters as Python's quote: all except letters, digits and
// _.-~ .
func quotePart(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }

// uploadPrefix begins the temporary names of uploads. Image names can't contain @ or /, so
// keys can't either.
const uploadPrefix = "glimpse-upload-"

// saltDigits is the number of random hexadecimal digits in a temporary name. They separate
// parallel uploads of the same key.
const saltDigits = 16

func uploadName(key, salt string) string { return uploadPrefix + key + "-" + salt }

// parseUploadName returns the key in the temporary name of an upload.
func parseUploadName(name string) (string, bool) {
	rest, ok := strings.CutPrefix(name, uploadPrefix)
	end := len(rest) - saltDigits - 1
	if !ok || end < 1 || rest[end] != '-' {
		return "", false
	}
	return rest[:end], true
}

func isValidKey(key string) bool {
	return key != "" && len(key) <= 200 && !strings.ContainsAny(key, "/@\x00") && !strings.HasPrefix(key, uploadPrefix)
}
