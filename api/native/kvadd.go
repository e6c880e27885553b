package native

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// add handles POST /add.
func (h kvHandlers) add(r *api.Request) error {
	a, err := readAddition(r)
	if err != nil {
		return err
	}
	res, err := h.keys.Add(r.Context(), r.Caller(), a)
	if err != nil {
		return err
	}
	appendWriteResponse(r, kv.OpAdd, a.Key, res)
	return r.SendJSON(http.StatusOK)
}

func readAddition(r *api.Request) (a kv.Addition, err error) {
	isEmpty, err := r.ReadStart(0)
	if err != nil {
		return a, err
	}
	if !isEmpty { // a cas or a ttl in it would be ignored
		return a, apierror.BadRequest("remove the body, and send POST /add?key=KEY&delta=N")
	}
	key, _ := r.Query.Text("key")
	a.Key = []byte(key)
	if err := apierror.CheckKey("parameter key", a.Key); err != nil {
		return a, err
	}
	delta, _ := r.Query.Text("delta")
	a.Delta, err = strconv.ParseInt(delta, 10, 64)
	if err != nil {
		return a, apierror.BadRequest("parameter delta must be a signed 64-bit integer, such as 1 or -5")
	}
	a.CAS.Index, a.CAS.Given, err = r.Query.Number("cas")
	if err != nil {
		return a, err
	}
	a.TTL, _, err = r.Query.Duration("ttl")
	return a, cmp.Or(err, r.Query.Done())
}
