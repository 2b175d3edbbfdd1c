// SPDX-License-Identifier: Apache-2.0

// Command informer follows the pods of the namespace default with client-go's informer, as controllers do.
//
// Its argument is a kubeconfig file. For each line of input, it prints its cache as one line of JSON.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"log"
	"os"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	clientv1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

type report struct {
	Versions map[string]string `json:"versions"` // The resource version of each cached pod, by name.
	Deleted  []string          `json:"deleted"`  // The pods that were reported as deleted, in order.
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Args[1])
	check(err)
	client := clientv1.NewForConfigOrDie(config).RESTClient()

	var mutex sync.Mutex
	deleted := []string{}
	noteDeletion := func(pod any) {
		key, err := cache.DeletionHandlingMetaNamespaceKeyFunc(pod)
		check(err)
		mutex.Lock()
		defer mutex.Unlock()
		deleted = append(deleted, key)
	}
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(client, "pods", "default", fields.Everything()),
		ObjectType:    &corev1.Pod{},
		Handler:       cache.ResourceEventHandlerFuncs{DeleteFunc: noteDeletion},
	})
	go informer.RunWithContext(context.Background())

	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		versions := map[string]string{}
		for _, object := range store.List() {
			pod := object.(*corev1.Pod)
			versions[pod.Name] = pod.ResourceVersion
		}
		mutex.Lock()
		check(json.NewEncoder(os.Stdout).Encode(report{versions, deleted}))
		mutex.Unlock()
	}
}
