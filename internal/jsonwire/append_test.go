package jsonwire

import "testing"

func TestAStringStaysOnOneLine(t *testing.T) {
	got := string(AppendString([]byte("data: "), "a\n\u2028\u2029…"))
	want := `data: "a\n\u2028\u2029…"`
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
