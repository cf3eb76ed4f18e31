/* Sleeps for some seconds. It handles every signal, so its handlers do not show whether it has the library. */
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

int main(int count, char **arguments) {
    for (int number = 1; number < NSIG; number++) signal(number, _exit);
    /* This makes glibc handle the signal that it reserves. */
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, NULL);
    pthread_cancel(pthread_self());
    sleep(atoi(arguments[1]));
    write(STDOUT_FILENO, "slept\n", 6);
}
