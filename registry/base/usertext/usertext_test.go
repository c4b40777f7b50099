package usertext

import "testing"

func TestOnlyControlCharactersAreReplaced(t *testing.T) {
	for text, want := range map[string]string{
		"a\x1b]0;title\a\r\n\tb\x7f":  "a?]0;title????b?",
		"8-bit \u009b31m \x9b31m":     "8-bit ?31m \ufffd31m",
		"exe.\u202etxt\u2028next":     "exe.?txt?next",
		"漢\u3000字 e\u0301 1\u00a0GiB": "漢\u3000字 e\u0301 1\u00a0GiB",
		"می\u200cرود 👩\u200d💻":        "می\u200cرود 👩\u200d💻",
	} {
		if got := Line(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
	if got := Lines("a\r\n\tb\x1b[2J"); got != "a?\n\tb?[2J" {
		t.Errorf("several lines become %q", got)
	}
}

func TestOnlyByteOrderMarkChangesTheEncoding(t *testing.T) {
	for file, want := range map[string]string{
		"": "", "é\r\n": "é\r\n", "\ufeffé": "é", "\ufeff": "",
		"\xff\xfe\xe9\x00\x3d\xd8\x00\xde": "é😀", "\xfe\xff\x00\xe9": "é", "\xff\xfea\x00b": "a\ufffd",
		"a\x00b\x00": "a\x00b\x00", "\xe9\x99": "\xe9\x99",
	} {
		if got := Decode(file); got != want {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}

func TestCutLeavesNoPartOfCharacter(t *testing.T) {
	for n, want := range []string{"", "a", "a", "aé", "aé", "aéb", "aéb"} {
		if got := Cut("aé\xffb", n); got != want {
			t.Errorf("%d bytes: got %q, want %q", n, got, want)
		}
	}
}
