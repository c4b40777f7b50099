package fetch

import (
	"net/url"
	"testing"
)

func TestHostsOfStoreMayHaveAnyPort(t *testing.T) {
	check, _ := Rules{AllowedPorts: []int{80}, DisallowedPorts: []int{22}}.ForLocations([]string{"Files.example.org", "::1"})
	for address, want := range map[string]bool{
		"http://files.example.org:8080/a": true, "http://[::1]:8080/a": true, "http://other.example.org/a": true,
		"http://files.example.org:22/a": false, "http://other.example.org:8080/a": false, "ftp://files.example.org:8080/a": false,
	} {
		u, err := url.Parse(address)
		if err != nil {
			t.Fatal(err)
		}
		if err := check(u); (err == nil) != want {
			t.Errorf("%s: %v", address, err)
		}
	}
}
