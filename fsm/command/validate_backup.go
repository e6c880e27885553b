package command

func (m *BackupMark) validate() error {
	if m.Done && (m.Index == 0 || m.Since > m.Index) {
		return &InvalidError{Field: "index", Problem: "must be above 0 and not below since"}
	}
	return nil
}
