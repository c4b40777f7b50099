package engine

import "testing"

func TestOnlyLoginCanChange(t *testing.T) {
	const url = "mysql://u:p@db:3306/glance?ssl_mode=REQUIRED"
	for other, want := range map[string]bool{
		"mysql+pymysql://v:q%40@db:3306/glance?ssl_mode=REQUIRED": true,
		"mysql://u:p@other:3306/glance?ssl_mode=REQUIRED":         false,
		"mysql://u:p@db:3307/glance?ssl_mode=REQUIRED":            false,
		"mysql://u:p@db:3306/copy?ssl_mode=REQUIRED":              false,
		"mysql://u:p@db:3306/glance":                              false,
		"sqlite:registry.db":                                      false,
	} {
		if DiffersOnlyInLogin(url, other) != want {
			t.Errorf("%s: want %t", other, want)
		}
	}
}
