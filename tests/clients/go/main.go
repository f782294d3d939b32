// Tests Go's clientv3 and its recipes with a cluster: `scenario`, with ENDPOINTS and CONTROL from
// cluster.py. Other commands: `turns NAME ROUNDS` increments a number under a lock that other
// processes use, too; `lead NAME VALUE` waits to be elected, and leads until its input ends.
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
)

// Time limit for everything together.
const patience = 2 * time.Minute

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if os.Args[1] == "users" {
		users(ctx, os.Args[2])
		return
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   strings.Split(os.Getenv("ENDPOINTS"), ","),
		DialTimeout: 5 * time.Second,
	})
	check(err)
	defer client.Close()

	switch os.Args[1] {
	case "scenario":
		keys(ctx, client)
		transactions(ctx, client)
		watches(ctx, client)
		leases(ctx, client)
		cluster(ctx, client)
		refusals(ctx, client)
		sessions(ctx, client)
		mutexes(ctx, client)
		elections(ctx, client)
		memory(ctx, client)
		killed(ctx, client)
	case "turns":
		rounds, err := strconv.Atoi(os.Args[3])
		check(err)
		turns(ctx, client, os.Args[2], rounds)
	case "lead":
		lead(ctx, client, os.Args[2], os.Args[3])
	}
}

// order sends a request about a member to cluster.py, such as `kill/0`.
func order(what string) {
	answer, err := http.Get(os.Getenv("CONTROL") + "/" + what)
	check(err)
	answer.Body.Close()
	same(answer.StatusCode, http.StatusOK)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func same(found, expected interface{}) {
	if !reflect.DeepEqual(found, expected) {
		panic(fmt.Sprintf("%v instead of %v", found, expected))
	}
}
