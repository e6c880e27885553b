package admission

import "github.com/neogan74/konsul/service/apierror"

var (
	errNoMemory        = tooMany("large requests and responses at the same time")
	errTooManyRequests = tooMany("requests at the same time")
	errTooManyWaiting  = tooMany("watches and waiting reads")

	errDisplaced = apierror.Overloaded("the node has too many watches and waiting reads, " +
		"and this client had the most: check its programs for a leak")
	errClientRate = apierror.Overloaded("this client sends more requests a second than it may " +
		"(http.client_rate)")

	errTooOld = &apierror.Error{Code: "not_ready", RetryAfter: apierror.RetrySoon,
		Text: "the request was not applied, because it has waited too long on this node; send it again"}
)

// tooMany returns the error for a full pool. It does not blame the client, because other clients
// can fill a pool while this one holds nothing.
func tooMany(things string) error {
	return apierror.Overloaded("the node has too many " + things + ": try again later")
}
