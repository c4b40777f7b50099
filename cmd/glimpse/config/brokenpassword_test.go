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
