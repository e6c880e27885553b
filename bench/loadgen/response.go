package loadgen

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
)

// response is an HTTP response whose body has been read.
type response struct {
	*http.Response
	// failure is nil if the operation has succeeded.
	failure error
}

// The parts of a body that are examined, in bytes.
const (
	failureStart = 4096
	etcdStart    = 256 // covers the header, which precedes the keys
)

// read reads the body of the response to an operation. It decodes no successful response, because
// that would take processor time from the servers. An error means that the body is incomplete.
func (t *HTTPTarget) read(r *http.Response, op *Op) (response, error) {
	var start []byte
	var err error
	switch {
	case r.StatusCode >= 300:
		start, err = io.ReadAll(io.LimitReader(r.Body, failureStart))
	case t.API == EtcdAPI:
		start, err = io.ReadAll(io.LimitReader(r.Body, etcdStart))
	}
	if err != nil {
		return response{}, err
	}
	rest, err := io.Copy(io.Discard, r.Body)
	var code string
	switch {
	case r.StatusCode >= 300:
		code = failureCode(r.StatusCode, start)
	case t.API == EtcdAPI && !bytes.Contains(start, []byte(`"header"`)):
		code = "malformed_answer"
	case op.Kind == List && len(start)+int(rest) < ListSize*len(t.KeyName(0)): // less than the names
		code = "short_list"
	case t.API == EtcdAPI && op.Kind.reads() && !bytes.Contains(start, []byte(`"kvs"`)):
		code = "key_not_found" // etcd responds with 200
	default:
		return response{Response: r}, err
	}
	return response{r, &HTTPError{Status: r.StatusCode, Code: code}}, err
}

// failureCode returns the code in the body of a failure, or else one for its status.
func failureCode(status int, body []byte) string {
	var failure struct{ Code string }
	if json.Unmarshal(body, &failure) != nil || failure.Code == "" {
		return "http_" + strconv.Itoa(status)
	}
	return failure.Code
}
