package api

import (
	"cmp"
	"errors"
	"net/http"
	"strings"

	"github.com/neogan74/konsul/service/apierror"
)

// Failure is an error with its status.
type Failure struct {
	Status int
	*apierror.Error
}

// Fail returns an error with a status that does not follow from its code.
func Fail(status int, code, text string) error {
	return &statusError{status, &apierror.Error{Code: code, Text: text}}
}

type statusError struct {
	status int
	err    *apierror.Error
}

func (e *statusError) Error() string { return e.err.Text }
func (e *statusError) Unwrap() error { return e.err }

// FailureOf returns an error as the client gets it.
func (r *Request) FailureOf(err error) Failure {
	if e, ok := errors.AsType[*statusError](err); ok {
		return Failure{e.status, e.err}
	}
	e := apierror.Of(r.Context(), err)
	return Failure{cmp.Or(Statuses[e.Code], http.StatusInternalServerError), e}
}

// statusClientGone is counted for a request whose client has disconnected. The number is nginx's.
const statusClientGone = 499

// Statuses has the status of each code of docs/http-*.md. It must not be changed.
var Statuses = func() map[string]int {
	byCode := map[string]int{}
	for status, codes := range map[int]string{
		http.StatusBadRequest: "bad_request not_a_backup " +
			"backup_too_new backup_too_old backup_key backup_corrupt backup_chain",
		http.StatusUnauthorized: "unauthenticated",
		http.StatusForbidden:    "forbidden host_not_allowed",
		http.StatusNotFound: "not_found key_not_found service_not_found session_not_found check_not_found " +
			"member_not_found token_not_found policy_not_found login_rule_not_found",
		http.StatusMethodNotAllowed: "method_not_allowed",
		http.StatusConflict: "cas_conflict exists not_integer overflow limit_reached registry_full " +
			"lock_held lock_delay not_holder policy_in_use acl_bootstrapped " +
			"wrong_cluster wrong_state already_running removed last_voter would_lose_quorum not_voter " +
			"address_in_use member_exists not_admitted host_conflict withheld",
		http.StatusGone:                  "compacted reset service_expired",
		http.StatusRequestEntityTooLarge: "too_large",
		http.StatusUnsupportedMediaType:  "unsupported_media_type",
		http.StatusTooManyRequests:       "overloaded",
		statusClientGone:                 "client_gone",
		http.StatusInternalServerError:   "internal permission file_error",
		http.StatusServiceUnavailable: "no_leader not_ready not_formed shutting_down disk_full audit_failed " +
			"issuer_unavailable transfer_failed",
		http.StatusGatewayTimeout: "outcome_unknown",
	} {
		for code := range strings.FieldsSeq(codes) {
			byCode[code] = status
		}
	}
	return byCode
}()

var (
	errNoRoute = apierror.New("not_found", "no such endpoint: keys are at /kv/KEY, services at "+
		"/services/NAME; see GET / for more")
	errCrossOrigin = apierror.New("forbidden", "writes from a web page of another origin are refused")
)

// WrongMethod returns the error for a method that the path does not have, and sets the header
// Allow.
func (r *Request) WrongMethod(allowed ...string) error {
	list := strings.Join(allowed, ", ")
	r.Header().Set("Allow", list)
	return apierror.New("method_not_allowed", "this endpoint allows only these methods: %s", list)
}
