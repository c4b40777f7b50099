package image

import "testing"

// The expected ids come from uuid.uuid5 of Python.
func TestNameBasedIDsNeverChange(t *testing.T) {
	for name, want := range map[string]string{
		"": "0a68eb57-c88a-5f34-9e9d-27f85e68af4f",
		"glimpse replicate 5dd1b1c2-9d62-4d8f-8d5f-7ac5a1c6c1f2 1": "9cb89306-1f30-5287-81fd-5746c6a8d29e",
	} {
		if got := NameBasedID(name); got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
	}
}
