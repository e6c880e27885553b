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
	a.Key = []byte(r.Query.Text("key"))
	a.Delta, err = strconv.ParseInt(r.Query.Text("delta"), 10, 64)
	if err != nil {
		r.Query.Refuse("parameter delta must be a signed 64-bit integer, such as 1 or -5")
	}
	a.CAS.Index, a.CAS.Given = r.Query.Number("cas")
	a.TTL, _ = r.Query.Duration("ttl")
	return a, cmp.Or(apierror.CheckKey("parameter key", a.Key), r.Query.Done())
}
