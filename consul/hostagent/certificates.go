package hostagent

import (
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/security/expiry"
	"github.com/neogan74/konsul/internal/security/pemfile"
)

// monitorCertificates returns the monitor of all certificates that an agent uses. The client of the
// servers follows its files by itself, so the monitor reads them, too.
func monitorCertificates(cfg Config) expiry.Monitor {
	authorities := &pemfile.File{Path: cfg.Servers.CAFile}
	own := &pemfile.File{Path: cfg.ClientCertFile}
	return func() []expiry.Source {
		api, clientCA := cfg.Certificates.FirstToExpire()
		client := readSource("client", "--client-cert", own)
		if client.First != nil && client.Err == nil { // also check the key
			_, client.Err = cfg.Servers.TLS.GetClientCertificate(new(tls.CertificateRequestInfo))
		}
		return []expiry.Source{
			{Use: "api", Name: "--tls-cert-file", First: api},
			{Use: "client_ca", Name: "--tls-client-ca-file", First: clientCA},
			readSource("server_ca", "--cacert", authorities),
			client,
		}
	}
}

func readSource(use, flag string, file *pemfile.File) expiry.Source {
	if file.Path == "" {
		return expiry.Source{}
	}
	content, err := file.Read()
	return expiry.Source{Use: use, Name: flag, First: content.FirstToExpire, Err: err}
}

// reloadCertificates reads all files with certificates, and returns their problems.
func reloadCertificates(https *certs.Files, all expiry.Monitor) (err error) {
	if https != nil {
		https.Reload()
		err = https.Problem()
	}
	for _, source := range all() {
		if source.Err != nil {
			err = errors.Join(err, fmt.Errorf("reading %s failed: %w", source.Name, source.Err))
		}
	}
	return err
}
