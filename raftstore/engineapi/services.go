package engineapi

import (
	"fmt"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// An Engine's services are instances whose id is the name, with data that is not
// interpreted. They live in cluster time, like all others.

// GetService implements persistence.Engine.
func (e *Engine) GetService(name string) ([]byte, error) {
	if err := keys.CheckName(name); err != nil {
		return nil, fmt.Errorf("service: %w", err)
	}
	return e.read(func(v *mvcc.View) ([]byte, error) { return registry.Of(v).GetService(name) })
}

// ListServices implements persistence.Engine.
func (e *Engine) ListServices() ([]string, error) {
	return e.read(func(v *mvcc.View) ([]string, error) { return registry.Of(v).ServiceNames() })
}

// SetService implements persistence.Engine.
func (e *Engine) SetService(name string, data []byte, ttl time.Duration) error {
	if err := keys.CheckService(name, data, ttl); err != nil {
		return err
	}
	return e.propose(&record.Service{Name: name, Id: name, Ttl: int64(ttl), Data: data})
}

// DeleteService implements persistence.Engine.
func (e *Engine) DeleteService(name string) error {
	if err := keys.CheckName(name); err != nil {
		return fmt.Errorf("service: %w", err)
	}
	return e.propose(&command.ServiceDelete{Name: name}, command.Result_SERVICE_NOT_FOUND)
}
