package admission

import "github.com/neogan74/konsul/service/apierror"

var (
	errNoMemory        = beyondShare("large requests and responses at the same time")
	errTooManyRequests = beyondShare("requests at the same time")
	errTooManyWaiting  = beyondShare("watches and waiting reads")
	errClientRate      = apierror.Overloaded("this client sends more requests a second than it may " +
		"(http.client_rate)")
)

// beyondShare returns the error for a tenant that has reached its share of a pool.
func beyondShare(things string) error {
	return apierror.Overloaded("the node has too many " + things +
		", and this client has used its share: use fewer, or try again later")
}
