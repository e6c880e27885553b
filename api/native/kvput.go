package native

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// maxPutBody is the largest JSON body of a put, in bytes. A byte can take six in JSON (\u0000).
const maxPutBody = 6*keys.MaxValueLen + 4096

// envelopeHint explains the two forms of a put.
const envelopeHint = `with Content-Type: application/json the body is {"value":"..."}, ` +
	"and with Content-Type: application/octet-stream it is the value itself"

// put handles PUT and POST /kv/{key}.
func (h kvHandlers) put(r *api.Request) error {
	p := put{Put: kv.Put{Key: r.Key, Kind: kv.OpSet}}
	p.readLock(&r.Query)
	p.CAS.Index, p.CAS.Given = r.Query.Number("cas")
	p.Flags, p.hasFlags = r.Query.Number("flags")
	p.TTL, p.hasTTL = r.Query.Duration("ttl")
	if err := cmp.Or(apierror.CheckKey("key", r.Key), r.Query.Done()); err != nil {
		return err
	}
	if err := p.readBody(r); err != nil {
		return err
	}
	if p.Kind == kv.OpRelease && p.KeepValue && p.hasFlags {
		return apierror.BadRequest("there are flags but no value: a release changes flags only together with the value")
	}
	res, err := h.keys.Put(r.Context(), r.Caller(), p.Put)
	if err != nil {
		return err
	}
	appendWriteResponse(r, p.Kind, r.Key, res)
	return r.SendJSON(http.StatusOK)
}

// put is a write while it is decoded.
type put struct {
	kv.Put
	hasFlags, hasTTL bool
}

// readLock makes the put an acquisition or a release, if the query says so.
func (p *put) readLock(q *api.Query) {
	acquire, acquires := q.Lookup("acquire")
	release, releases := q.Lookup("release")
	p.KeepValue = q.Flag("keep_value")
	switch {
	case p.KeepValue && !acquires:
		q.Refuse("parameter keep_value needs acquire and wait")
	case acquires && releases:
		q.Refuse("parameters acquire and release exclude each other")
	case acquires:
		p.Kind = kv.OpAcquire
		p.Session = acquire
		q.Check(apierror.CheckName("the session id in parameter acquire", acquire))
		p.Wait, p.Queued = q.Duration("wait")
		p.Wait = min(p.Wait, maxWait)
	case releases:
		p.Kind = kv.OpRelease
		p.Session = release
		q.Check(apierror.CheckName("the session id in parameter release", release))
	}
}

// readBody reads the value itself, or the envelope {"value":...}. curl -d sends both with the
// content type of a form. POST accepts an envelope with that type. PUT refuses it, because storing
// it as the value would ignore its cas.
func (p *put) readBody(r *api.Request) error {
	contentType := r.HTTP().Header.Get("Content-Type")
	isJSON := jsonbody.IsJSON(contentType)
	limit := keys.MaxValueLen
	if isJSON {
		limit = maxPutBody
	}
	if err := r.ReadBody("value", limit); err != nil {
		return err
	}
	isPost := r.HTTP().Method == http.MethodPost
	unspecified := jsonbody.IsUnspecified(contentType)
	switch {
	case (p.Kind == kv.OpRelease || p.KeepValue) && len(r.Body) == 0:
		p.KeepValue = true
	case isJSON && len(r.Body) == 0: // an unset shell variable must not erase the value
		return apierror.BadRequest("the body is empty: %s", envelopeHint)
	case isJSON, isPost && unspecified && isEnvelope(r.Body, true):
		return p.decode(r)
	case unspecified && contentType != "" && isEnvelope(r.Body, false):
		return apierror.BadRequest("the body looks like a JSON request, but its content type is curl's default: %s",
			envelopeHint)
	default:
		p.Value = r.Body
	}
	return nil
}

// isEnvelope reports whether a body is a JSON object with the field value. It may have fields that
// the envelope does not have only if unknownFields is set.
func isEnvelope(body []byte, unknownFields bool) bool {
	body, _ = api.TextOf(body) // other bytes are no envelope
	if jsontext.Value(body).Kind() != '{' {
		return false
	}
	if _, err := api.CountJSON(body); err != nil { // the decoder takes a frame of stack for each level
		return false
	}
	var fields struct {
		Value    jsontext.Value `json:"value"`
		Encoding jsontext.Value `json:"encoding"`
		CAS      jsontext.Value `json:"cas"`
		Flags    jsontext.Value `json:"flags"`
		TTL      jsontext.Value `json:"ttl"`
	}
	err := json.Unmarshal(body, &fields,
		json.RejectUnknownMembers(!unknownFields), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return err == nil && fields.Value != nil
}

// decode reads an envelope. Its fields may repeat the parameters, but not contradict them.
func (p *put) decode(r *api.Request) (err error) {
	r.Body, err = api.TextOf(r.Body)
	if err != nil {
		return err
	}
	query := *p
	var value wire.EncodedValue
	if err := jsonbody.Fields(r.Body, func(f jsonbody.Field) error { return p.decodeField(f, &value) }); err != nil {
		return apierror.BadRequest("%s; %s", err, envelopeHint)
	}
	switch {
	case query.CAS.Given && query.CAS != p.CAS:
		return contradiction("cas", query.CAS.Index, p.CAS.Index)
	case query.hasFlags && query.Flags != p.Flags:
		return contradiction("flags", query.Flags, p.Flags)
	case query.hasTTL && query.TTL != p.TTL:
		return contradiction("ttl", query.TTL, p.TTL)
	}
	if value.Value == nil && (p.Kind == kv.OpRelease || p.KeepValue) {
		p.KeepValue = true
		return nil
	}
	p.Value, err = decodeValue(value)
	return err
}

func contradiction(name string, inQuery, inBody any) error {
	return apierror.BadRequest("%s is %v in the query and %v in the body: send only one of them", name, inQuery, inBody)
}

func (p *put) decodeField(f jsonbody.Field, value *wire.EncodedValue) (err error) {
	var text []byte
	switch string(f.Name) {
	case "value":
		value.Value, err = f.Text()
	case "encoding":
		text, err = f.Text()
		value.Encoding = string(text)
	case "cas":
		p.CAS.Given = true
		p.CAS.Index, err = f.Uint()
	case "flags":
		p.hasFlags = true
		p.Flags, err = f.Uint()
	case "ttl":
		text, err = f.Text()
		if err != nil {
			return apierror.BadRequest(`ttl must be a duration with a unit, in quotes, such as "30s"`)
		}
		p.TTL, err = wire.ParseDuration(string(text))
		if err != nil {
			return apierror.BadRequest("ttl %v", err)
		}
	default:
		err = f.Invalid("is unknown")
	}
	return err
}

// decodeValue returns a value that must be present.
func decodeValue(v wire.EncodedValue) ([]byte, error) {
	if v.Value == nil {
		return nil, apierror.BadRequest("value is missing")
	}
	value, err := v.DecodeValue()
	if err != nil {
		return nil, apierror.BadRequest("value: %v", err)
	}
	return value, nil
}

// decodeKey returns a valid key.
func decodeKey(k wire.EncodedKey) ([]byte, error) {
	key, err := k.DecodeKey()
	if err != nil {
		return nil, apierror.BadRequest("key: %v", err)
	}
	return key, apierror.CheckKey("key", key)
}
