// Reports etcd's verdict on certificates. It reads one JSON scenario per line (see ../scenario.ts), performs a handshake
// on loopback in each of three roles with etcd's transport package, and prints the three errors; "" means accepted.
package main

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

type scenario struct {
	Certificate, Key, Trusted, Crl, OwnCertificate, OwnKey []byte
	ServerName                                             string
	AllowedHostnames, AllowedCommonNames                   []string
	IsTls12                                                bool
}

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var s scenario
		if err := input.Decode(&s); err == io.EOF {
			return
		} else {
			must(err)
		}
		must(output.Encode(verdicts(s, os.Args[1])))
	}
}

func verdicts(s scenario, dir string) map[string]string {
	file := func(name string, content []byte) string {
		if content == nil {
			return ""
		}
		path := filepath.Join(dir, name)
		must(os.WriteFile(path, content, 0o600))
		return path
	}
	presenter := transport.TLSInfo{
		CertFile: file("crt", s.Certificate), KeyFile: file("key", s.Key), InsecureSkipVerify: true, Logger: zap.NewNop(),
	}
	member := transport.TLSInfo{
		CertFile: file("own.crt", s.OwnCertificate), KeyFile: file("own.key", s.OwnKey),
		TrustedCAFile: file("ca", s.Trusted), CRLFile: file("crl", s.Crl),
		AllowedHostnames: s.AllowedHostnames, AllowedCNs: s.AllowedCommonNames, Logger: zap.NewNop(),
	}
	if s.IsTls12 {
		presenter.MaxVersion = tls.VersionTLS12
	}
	client := transport.TLSInfo{TrustedCAFile: member.TrustedCAFile, ServerName: s.ServerName}
	return map[string]string{
		"clientPort": text(handshake(listenForClients, member, presenter)),
		"peerPort":   text(handshake(listenForPeers, member, presenter)),
		"client":     text(handshake(listenForClients, presenter, client)),
	}
}

func listenForClients(info *transport.TLSInfo) (net.Listener, error) {
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	listener, err := transport.NewTLSListener(plain, info)
	if err != nil {
		plain.Close()
	}
	return listener, err
}

// Peers must also connect from a host that their certificate names.
func listenForPeers(info *transport.TLSInfo) (net.Listener, error) {
	// NewListener leaks its socket if the configuration is invalid.
	if _, err := info.ServerConfig(); err != nil {
		return nil, err
	}
	return transport.NewListener("127.0.0.1:0", "https", info)
}

func handshake(listen func(*transport.TLSInfo) (net.Listener, error), server, client transport.TLSInfo) error {
	config, err := client.ClientConfig()
	if err != nil {
		return err
	}
	listener, err := listen(&server)
	if err != nil {
		return err
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			conn.Write([]byte{1})
			conn.Close()
		}
	}()
	conn, err := net.Dial("tcp", listener.Addr().String())
	must(err)
	// A reset leaves no socket in TIME_WAIT, of which there would be thousands.
	must(conn.(*net.TCPConn).SetLinger(0))
	defer conn.Close()
	must(conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadFull(tls.Client(conn, config), make([]byte, 1))
	return err
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
