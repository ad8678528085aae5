/*
 * A PC/SC library with one reader, which OpenSC loads in the place of libpcsclite.
 *
 * DTA_CARD_SOCKET  the socket of the card, smartcard_hsm.py
 */
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* The types and constants of pcsclite.h. */
typedef unsigned long DWORD;
typedef unsigned char BYTE;
typedef struct {
    const char *reader;
    void *user_data;
    DWORD current_state, event_state, atr_length;
    BYTE atr[33];
} READER_STATE;

#define SUCCESS 0L
#define E_TIMEOUT 0x8010000AL
#define E_NO_SMARTCARD 0x8010000CL
#define E_UNSUPPORTED_FEATURE 0x80100022L
#define W_REMOVED_CARD 0x80100069L
enum { STATE_CHANGED = 0x02, STATE_PRESENT = 0x20, CARD_IS_POWERED = 0x34, PROTOCOL_T1 = 2 };

/* A list of names, which ends with an empty one. */
static const char READERS[] = "Stand-in reader 00 00\0";
/* The answer to reset, by which OpenSC recognises a SmartCard-HSM. */
static const BYTE ATR[] = {0x3B, 0xDE, 0x18, 0xFF, 0x81, 0x91, 0xFE, 0x1F, 0xC3, 0x80, 0x31, 0x81,
                           0x54, 0x48, 0x53, 0x4D, 0x31, 0x73, 0x80, 0x21, 0x40, 0x81, 0x07, 0x1C};

static int card = -1, transaction_lock = -1;

/* --- The reader, whose card is always present --- */

long SCardEstablishContext(DWORD scope, void *reserved_1, void *reserved_2, long *context)
{
    *context = 1;
    return SUCCESS;
}

long SCardReleaseContext(long context) { return SUCCESS; }

long SCardCancel(long context) { return SUCCESS; }

long SCardListReaders(long context, const char *groups, char *names, DWORD *length)
{
    if (names)
        memcpy(names, READERS, sizeof READERS);
    *length = sizeof READERS;
    return SUCCESS;
}

long SCardGetStatusChange(long context, DWORD timeout, READER_STATE *states, DWORD count)
{
    bool is_news = false;
    for (READER_STATE *state = states; state < states + count; state++) {
        state->event_state = 0;
        if (strcmp(state->reader, READERS) != 0)
            continue;

        state->event_state = STATE_PRESENT;
        state->atr_length = sizeof ATR;
        memcpy(state->atr, ATR, sizeof ATR);
        if (!(state->current_state & STATE_PRESENT)) {
            state->event_state |= STATE_CHANGED;
            is_news = true;
        }
    }
    return is_news ? SUCCESS : E_TIMEOUT;
}

long SCardControl(long handle, DWORD code, const void *in, DWORD length, void *out, DWORD room, DWORD *written)
{
    *written = 0;
    return E_UNSUPPORTED_FEATURE;
}

long SCardGetAttrib(long handle, DWORD attribute, BYTE *value, DWORD *length) { return E_UNSUPPORTED_FEATURE; }

/* --- The card --- */

/* OpenSC unloads this library at every C_Finalize. */
__attribute__((destructor)) static void disconnect(void)
{
    close(card);
    close(transaction_lock);
    card = transaction_lock = -1;
}

long SCardConnect(long context, const char *reader, DWORD mode, DWORD protocols, long *handle, DWORD *protocol)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    char lock_file[PATH_MAX];
    snprintf(address.sun_path, sizeof address.sun_path, "%s", getenv("DTA_CARD_SOCKET"));
    snprintf(lock_file, sizeof lock_file, "%s.lock", address.sun_path);

    if (card < 0) {
        card = socket(AF_UNIX, SOCK_SEQPACKET, 0);
        transaction_lock = open(lock_file, O_RDONLY);
        if (connect(card, (struct sockaddr *)&address, sizeof address) != 0) {
            disconnect();
            return E_NO_SMARTCARD;
        }
    }

    *handle = 1;
    *protocol = PROTOCOL_T1;
    return SUCCESS;
}

long SCardReconnect(long handle, DWORD mode, DWORD protocols, DWORD action, DWORD *protocol)
{
    *protocol = PROTOCOL_T1;
    return SUCCESS;
}

long SCardDisconnect(long handle, DWORD action) { return SUCCESS; }

long SCardStatus(long handle, char *reader, DWORD *reader_length, DWORD *state, DWORD *protocol, BYTE *atr,
                 DWORD *atr_length)
{
    if (reader_length)
        *reader_length = 0;
    if (state)
        *state = CARD_IS_POWERED;
    if (protocol)
        *protocol = PROTOCOL_T1;
    if (atr) {
        *atr_length = sizeof ATR;
        memcpy(atr, ATR, sizeof ATR);
    }
    return SUCCESS;
}

/* Several processes share the card, as they do through pcscd. */
long SCardBeginTransaction(long handle)
{
    flock(transaction_lock, LOCK_EX);
    return SUCCESS;
}

long SCardEndTransaction(long handle, DWORD action)
{
    flock(transaction_lock, LOCK_UN);
    return SUCCESS;
}

long SCardTransmit(long handle, void *send_protocol, const BYTE *command, DWORD length, void *receive_protocol,
                   BYTE *reply, DWORD *reply_length)
{
    if (send(card, command, length, MSG_NOSIGNAL) < 0)
        return W_REMOVED_CARD;

    /* Every reply ends with a status word of two bytes. */
    ssize_t received = recv(card, reply, *reply_length, 0);
    if (received < 2)
        return W_REMOVED_CARD;
    *reply_length = received;
    return SUCCESS;
}
