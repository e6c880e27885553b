package admin

import (
	"context"
	"errors"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
)

var errFilesHang = errors.New("this node cannot read its files in time: check whether its disk hangs")

// engineReport is the part of a health report that needs the disk, or a lock that a writer holds.
type engineReport struct {
	history history.Report
	disk    wire.DiskUsage
	failed  bool

	registryBytes, registryQuota uint64
}

// engineCheck is one attempt to get an engineReport.
type engineCheck struct {
	done   chan struct{} // closed when report is set
	report engineReport
}

// startEngineCheck returns the running check, or starts one. A system call cannot be canceled, so
// all requests share one check, and a hung disk blocks only one goroutine.
func (a *Admin) startEngineCheck() *engineCheck {
	a.checkMu.Lock()
	defer a.checkMu.Unlock()
	if a.check != nil && !a.check.ended() {
		return a.check
	}
	check := &engineCheck{done: make(chan struct{})}
	a.check = check
	go func() {
		defer close(check.done)
		check.report = a.readEngine()
	}()
	return check
}

func (a *Admin) readEngine() engineReport {
	report, historyErr := a.node.History().Report()
	usage, usageErr := a.node.Usage()
	used, quota := a.node.RegistryUsage()
	return engineReport{
		history: report,
		disk:    withEngine(a.directories(), usage),
		failed:  historyErr != nil || usageErr != nil || !a.engineReads(),

		registryBytes: used,
		registryQuota: quota,
	}
}

// wait returns the report, or errFilesHang if there is none when ctx has ended.
func (c *engineCheck) wait(ctx context.Context) (engineReport, error) {
	select {
	case <-c.done:
	case <-ctx.Done():
	}
	if !c.ended() {
		return engineReport{}, errFilesHang
	}
	return c.report, nil
}

func (c *engineCheck) ended() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}
