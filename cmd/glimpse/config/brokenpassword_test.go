package config

import (
	"strings"
	"testing"
)

// After a reload, the log and the status page show these errors.
func TestPasswordThatBreaksTheFileIsNotQuoted(t *testing.T) {
	for _, text := range []string{
		"auth:\n  keystone:\n    password: *hunter2\n",
		"auth:\n  keystone:\n    password: *hunter2\n    username: u\n\tproject_name: p\n",
		"# *hunter2\nauth:\n  keystone: {password: *hunter2 x}\n",
		"auth: # *hunter2\n  keystone:\n    password: *hunter2\n",
		"node: {name: 'a *hunter2 '}\nauth:\n  keystone: {username: 'a #b', password: *hunter2}\n",
		"stores:\n  s:\n    <<: {type: s3, secret_key: a,hunter2}\n",
		"stores:\n  s: &s\n    {type: s3, secret_key: a,hunter2}\n  t:\n    <<: *s\n",
		"auth:\n  keystone:\n    {username: u, password: a,hunter2}\n",
		"auth:\n  keystone:\n    {username: u, password:hunter2}\n",
		"default_store: s\nstores:\n  s: {type: s3, secret_key: a,hunter2}\n",
		"default_store: s\nstores:\n  s: {type: s3, secret_key:hunter2}\n",
	} {
		_, err := Load(writeFile(t, text), nil, nil)
		if err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "line 3: ") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// Outside braces, a key without a value can't be a part of a password.
func TestUnknownKeyWithoutValueIsNamed(t *testing.T) {
	for _, text := range []string{
		"cache:\n  disk:\n    tpyo:\n",
		"stores:\n  s:\n    type: file\n    path: images\n    tpyo:\n",
		"node:\n  zone: &z\nstores:\n  s:\n    type: file\n    path: images\n    tpyo: *z\n",
		"stores:\n  s: {type: file, path: images, tpyo: null}\n",
	} {
		_, err := Load(writeFile(t, text), nil, nil)
		if err == nil || !strings.Contains(err.Error(), "tpyo: not a known key") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
