package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"go.etcd.io/etcd/pkg/transport"
)

// users acts as the user of users_scenario.py, by its "password" or its "certificate".
func users(ctx context.Context, way string) {
	config := clientv3.Config{Endpoints: strings.Split(os.Getenv("ENDPOINTS"), ","), DialTimeout: patience}
	var err error
	if way == "password" {
		config.Username, config.Password = "app", "app-password"
	} else {
		config.TLS, err = transport.TLSInfo{CertFile: "app.pem", KeyFile: "app.key", TrustedCAFile: "ca.pem"}.ClientConfig()
		check(err)
	}
	client, err := clientv3.New(config)
	check(err)
	defer client.Close()
	session, err := concurrency.NewSession(client)
	check(err)
	check(concurrency.NewMutex(session, "app/go").Lock(ctx))
	check(session.Close())
	_, err = client.Put(ctx, "secret", "")
	same(err, rpctypes.ErrPermissionDenied)
	refused := <-client.Watch(ctx, "app/", clientv3.WithFromKey())
	same(strings.Contains(refused.Err().Error(), "permission denied"), true)
	for place := 0; place < 3 && way == "password"; place++ {
		order(fmt.Sprint("kill/", place))
		order(fmt.Sprint("start/", place))
		_, err = client.Get(ctx, "app/k")
		check(err)
	}
}
