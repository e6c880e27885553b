package api_test

import (
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/neogan74/konsul/api/apitest"
)

// Documents as editors on Windows save them.
func TestImportOfMarkedText(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	const doc = `{"kv":{"a":"é"}}`
	s.Post("/import", "\ufeff"+doc).Want(200)
	if v := s.Get("/kv/a").Want(200).String("value"); v != "é" {
		t.Errorf("the value is %q", v)
	}
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(doc)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	if a := s.Post("/import", string(wide)).Want(400, "bad_request"); !strings.Contains(a.String("error"), "UTF-16") {
		t.Errorf("it says %s", a.Body)
	}
	s.Post("/import", "").Want(400, "bad_request")
	s.Post("/import", "{}").Want(200)
}

func TestImportDoesNotRepeatAHugeKey(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	a := s.Post("/import", `{"kv":{"`+strings.Repeat("k", 2<<20)+`":"1"}}`)
	if !strings.Contains(a.String("error"), "4096") || len(a.Body) > 1000 {
		t.Errorf("the error has %d bytes: %.300s", len(a.Body), a.Body)
	}
}

// A document with two values for a key is refused.
func TestImportRefusesAKeyThatStandsTwice(t *testing.T) {
	t.Parallel()
	for _, doc := range []string{`{"kv":{"a":"1","b":"2","a":"3"}}`, `{"kv":{"a":"1"},"kv_base64":{"YQ==":"2"}}`} {
		s, _ := apitest.StartLocal(t)
		a := s.Post("/import", doc).Want(400, "bad_request")
		if a.String("key") != "a" || !strings.Contains(a.String("error"), "twice") {
			t.Errorf("%s: %s", doc, a.Body)
		}
		s.Get("/kv/b").Want(404)
	}
}

func TestImportRefusesARepeatedInstance(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for _, services := range []string{
		`"web":{"address":"a","port":1},"web":{"address":"b","port":1}`,
		`"web":{"instances":[{"id":"x","address":"a","port":1},{"id":"x","address":"b","port":1}]}`,
	} {
		a := s.Post("/import", `{"services":{`+services+`}}`).Want(400, "bad_request")
		if !strings.Contains(a.String("error"), "twice") {
			t.Errorf("%s: %s", services, a.Body)
		}
	}
}
