package checks

import (
	"crypto/x509"
	"errors"
	"net"
	"syscall"
	"time"
)

// A check that could not be run gives no information about the service, so its status does not
// change.

// unknown is the status of such a result.
const unknown = 0

// notChecked begins the output of a check whose status is not the result of a run.
const notChecked = "not checked: "

// localErrors are the errors of a node that is out of files, ports or memory, or has no network or
// no permission to connect.
var localErrors = []error{
	syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.EADDRNOTAVAIL,
	syscall.ENETDOWN, syscall.ENETUNREACH, syscall.EPERM, syscall.EACCES,
}

// isLocalFailure reports whether a run failed because of this node and not because of the service.
func isLocalFailure(err error) bool {
	for _, e := range localErrors {
		if errors.Is(err, e) {
			return true
		}
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return !dns.IsNotFound // no name server responds
	}
	var authority x509.UnknownAuthorityError
	if _, ok := errors.AsType[x509.SystemRootsError](err); ok {
		return true
	}
	// Without root certificates every authority is unknown, whatever the service presents.
	return errors.As(err, &authority) && !haveRoots()
}

// haveRoots reports whether this machine has any root certificates.
func haveRoots() bool {
	roots, err := x509.SystemCertPool()
	return err == nil && !roots.Equal(x509.NewCertPool())
}

// watchPauses watches whether this process is running, until the returned function is called.
// That function reports whether the process paused for more than three steps: because it was
// stopped, the machine was suspended, or the CPU was busy.
func watchPauses(step time.Duration) (paused func() bool) {
	step = max(step, time.Millisecond)
	stop := make(chan struct{})
	found := make(chan bool, 1)
	long := false
	last := time.Now() // read here, because the pause may come before the goroutine runs
	go func() {
		tick := time.NewTicker(step)
		defer tick.Stop()
		for running := true; running; {
			select {
			case <-tick.C:
			case <-stop:
				running = false
			}
			now := time.Now()
			// The monotonic clock stops while the machine is suspended, the wall clock does
			// not.
			monotonic := now.Sub(last)
			wall := now.Round(0).Sub(last.Round(0))
			long = long || max(monotonic, wall) > 3*step
			last = now
		}
		found <- long
	}()
	return func() bool {
		close(stop)
		return <-found
	}
}
