package api_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
)

// curl sends a file as its editor has saved it.
func TestABodyOfJSONMayHaveEveryFormOfText(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	for path, doc := range map[string]string{
		"/import": `{"kv":{"a":"é"}}`,
		"/txn":    `{"then":[{"op":"set","key":"a","value":"é"}]}`,
		"/kv/a":   `{"value":"é"}`,
	} {
		for form, body := range testkit.TextForms(doc + "\n") {
			s.Put("/kv/a", "old").Want(200)
			s.Post(path, body).Want(200)
			require.Equal(t, "é", s.Get("/kv/a").Want(200).String("value"), "%s with %s", path, form)
		}
		latin1 := "\ufeff" + strings.Replace(doc, "é", "\xe9", 1)
		a := s.Post(path, latin1).Want(400, "bad_request")
		require.Regexp(t, "line 1.*save it as UTF-8", a.String("error"))
	}
	// With curl's default content type, an envelope must not become the value and lose its cas.
	for _, body := range testkit.TextForms(`{"value":"x","cas":0}`) {
		s.Do(http.MethodPut, "/kv/a", body, "Content-Type", "application/x-www-form-urlencoded").Want(400)
		s.Do(http.MethodPost, "/kv/a", body, "Content-Type", "application/x-www-form-urlencoded").Want(409)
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
