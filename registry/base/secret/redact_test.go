package secret

import "testing"

func TestSecretsAreRemovedFromTexts(t *testing.T) {
	for text, want := range map[string]string{
		"dial mysql://glance:pw@db:3306/glance: refused":     "dial mysql://***@db:3306/glance: refused",
		"swift+http://service:glance:p/w@host/v1 failed":     "swift+http://***@host/v1 failed",
		`get "https://s3/b/o?X-Amz-Signature=aa&b=c": reset`: `get "https://s3/b/o?***": reset`,
		"proxy: http://user:it's@proxy:3128":                 "proxy: http://***@proxy:3128",
		"token gAAAAABlXyZabcdefghijklmnop_-012345== end":    "token *** end",
		"/var/lib/glance/images, level=INFO path=/v2/images": "/var/lib/glance/images, level=INFO path=/v2/images",
	} {
		if got := Redact(text); got != want {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
}
