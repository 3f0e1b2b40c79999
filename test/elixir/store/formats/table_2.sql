CREATE TABLE public.holt_store (
    kind text NOT NULL,
    key bytea NOT NULL,
    token bigint NOT NULL,
    data bytea DEFAULT '\x'::bytea NOT NULL,
    due_ms bigint,
    lease_until timestamp with time zone,
    fields jsonb,
    id text,
    updated_at timestamp with time zone
);
ALTER TABLE public.holt_store ALTER COLUMN token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.holt_store_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6105', 8, '\x686f6c7401bd70cdcf8368056101740000000177057072696365610577046e6f6e6574000000006100', NULL, NULL, '{"price": 5}', '5', '2027-01-05 13:01:51.802447+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('Elixir.Lab.Growing', '\x68027704636f70796101', 14, '\x686f6c7401d8ca935183680561017400000003770770656e64696e676a77036f70736c0000000177026f706a770566697265646a77046e6f6e65740000000268027704686f6c747705696e626f7868026e07000000000000000161016802770673747265616d6d0000002701a2e5f11543282403a1ee22b8a28368027712456c697869722e4c61622e47726f77696e676101680277057265706c7961016100', NULL, NULL, '{"count": 1}', '{copy,1}', '2027-01-05 13:01:51.927267+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6103', 17, '\x686f6c740197855ce28368056101740000000177057072696365610977046e6f6e6574000000006100', NULL, NULL, '{"price": 3}', '3', '2027-01-05 13:01:51.709908+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6107', 19, '\x686f6c74015c1e09628368056101740000000177057072696365610777046e6f6e6574000000006100', NULL, NULL, NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6104', 21, '\x686f6c7401bd70cdcf8368056101740000000177057072696365610577046e6f6e6574000000006100', NULL, NULL, '{"price": 4}', '4', '2027-01-05 13:01:51.79903+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('Elixir.Lab.Growing', '\x6101', 23, '\x686f6c7401971aa0588368056e0900010010632d5ec76b056804770c24686f6c745f616c61726d7377046e6f6e656d000000348368056c0000000168036e0600434526278104610177026f706a6d0000000881853351183f38fd6101740000000077046e6f6e657400000003770770656e64696e676a77036f70736c0000000177026f706a770566697265646a6e060043452627810474000000006100', 4952754111811, NULL, '{"count": 1}', '1', '2027-01-05 13:01:51.981551+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_pollers', '\x456c697869722e4c61622e47726f77696e67', 2, '\x', NULL, '2027-01-05 13:01:54.90326+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_pollers', '\x686f6c745f63745f6c6f74', 1, '\x', NULL, '2027-01-05 13:01:54.90845+00', NULL, NULL, NULL);
SELECT pg_catalog.setval('public.holt_store_token_seq', 23, true);
ALTER TABLE ONLY public.holt_store
    ADD CONSTRAINT holt_store_pkey PRIMARY KEY (kind, key);
CREATE INDEX holt_store_kind_due_ms_key_idx ON public.holt_store USING btree (kind, due_ms, key) WHERE (due_ms IS NOT NULL);
