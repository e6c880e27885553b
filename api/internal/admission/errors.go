package admission

import "github.com/neogan74/konsul/api/service/apierror"

var (
	// ErrSlowBody means that other requests have taken the memory of a request whose client was
	// silent.
	ErrSlowBody = apierror.Overloaded("the request's body arrived too slowly while others needed the memory")

	errNoMemory           = apierror.Overloaded("too many large requests and responses at the same time")
	errTooManyConnections = apierror.Overloaded("too many connections at the same time")
	errTooManyRequests    = apierror.Overloaded("too many requests at the same time")
	errTooManyWaiting     = apierror.Overloaded("too many watches and waiting reads")
	errClientRequests     = apierror.Overloaded("this client has too many requests in progress at the same time (http.client_share)")
	errClientWaits        = apierror.Overloaded("this client has too many watches and waiting reads (http.client_share)")
	errClientRate         = apierror.Overloaded("this client sends more requests a second than it may (http.client_rate)")
)
