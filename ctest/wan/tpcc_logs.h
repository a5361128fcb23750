// Generates bytes that are shaped like the logs of Mako's TPC-C benchmark, and compress like them:
// about 2.1 times with LZ4 and 2.7 times with zstd -1.
//
//   transaction = u32 id, u16 rows, u32 bytes of rows, rows
//   row         = u16 key length, key (big-endian i32s), u16 value length, value, u16 table
#ifndef WAN_TPCC_LOGS_H
#define WAN_TPCC_LOGS_H

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <initializer_list>
#include <map>
#include <random>
#include <string>
#include <vector>

class TpccLogs {
 public:
  explicit TpccLogs(uint32_t seed) : random_(seed) {
    for (size_t id = 0; id < places_.size(); ++id) {
      Place& place = places_[id];
      place.name = text(between(5, 9));
      place.row = real(between(0, 2000) / 1e4) + (id > 0 ? varint(6002) : "");
      place.row += padded(place.name, 10) + address() + "123456789";
    }
  }

  // Returns the next transactions, the last of them truncated.
  std::string next(size_t bytes) {
    std::string log;
    while (log.size() < bytes) log += transaction();
    log.resize(bytes);
    return log;
  }

 private:
  enum Table : uint16_t {
    kCustomer = 1,
    kDistrict = 3,
    kHistory = 4,
    kNewOrder = 5,
    kOrder = 6,
    kOrderIndex = 7,
    kOrderLine = 8,
    kStock = 9,
    kWarehouse = 11,
    kDeletedNewOrder = 0x8005,
  };

  // The warehouse or one of its districts.
  struct Place {
    std::string name, row;
    double year_to_date = 1e7;
    int last_order = 6000, last_delivery = 5000;
  };

  struct Item {
    int id, quantity;
    double price;
  };

  struct Order {
    int district, id, customer;
    std::vector<Item> items;
  };

  template <class Number>
  static std::string raw(Number number) {
    std::string bytes(sizeof number, '\0');
    std::memcpy(&bytes[0], &number, sizeof number);
    return bytes;
  }
  static std::string u8(size_t number) { return raw(static_cast<uint8_t>(number)); }
  static std::string u16(size_t number) { return raw(static_cast<uint16_t>(number)); }
  static std::string u32(size_t number) { return raw(static_cast<uint32_t>(number)); }
  static std::string real(double number) { return raw(static_cast<float>(number)); }

  static std::string varint(int number) {
    std::string bytes;
    for (; number >= 128; number >>= 7) bytes += u8(number | 128);
    return bytes + u8(number);
  }

  static std::string padded(std::string text, size_t capacity) {
    const std::string length = u8(text.size());
    text.resize(capacity + 1);
    return length + text;
  }

  int between(int least, int greatest) {
    return least + static_cast<int>(random_() % (greatest - least + 1));
  }

  // TPC-C's non-uniform distribution, NURand.
  int skewed(int mask, int count) {
    const int bits = between(0, mask);
    return (bits | between(1, count)) % count + 1;
  }

  std::string text(int length, int alphabet = 62) {
    const char* characters = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    std::string result;
    while (length-- > 0) result += characters[between(0, alphabet - 1)];
    return result;
  }
  std::string digits(int length) { return text(length, 10); }

  std::string address() {
    std::string result;
    for (int line = 0; line < 3; ++line) result += padded(text(between(9, 19)), 20);
    return result + text(2);
  }

  const std::string& customer(int district, int id) {
    std::string& row = customers_[{district, id}];
    if (!row.empty()) return row;
    const std::array<const char*, 10> syllables{"BAR", "OUGHT", "ABLE",  "PRI",   "PRES",
                                                "ESE", "ANTI",  "CALLY", "ATION", "EING"};
    std::string last_name;
    for (int i = 0; i < 3; ++i) last_name += syllables[between(0, 9)];
    const double paid = between(1, 10000000) / 100.0;
    row = real(between(1, 5000) / 1e4) + "GC" + padded(last_name, 16);
    row += padded(text(between(7, 15)), 16) + real(5e4) + real(-paid) + real(paid);
    row += varint(2 * between(1, 30)) + u8(0);
    row += address();
    row += digits(4) + "11111";
    row += digits(16) + varint(district * 6000 + 2 * id) + "OE";
    return row;
  }

  std::string credit_history(int district, int id) {
    std::string data = ",\1";
    for (int payments = between(1, 16); payments > 0; --payments) {
      data += std::to_string(id) + ' ' + std::to_string(district + 100) + " 1 " +
              std::to_string(district) + " 1 " + std::to_string(between(1, 5000)) + " | ";
    }
    data = (data + text(between(150, 300))).substr(0, 302);
    data.resize(303);
    return data;
  }

  void add_row(Table table, std::initializer_list<int> key, const std::string& value) {
    rows_ += u16(4 * key.size());
    for (const int part : key) rows_ += raw(__builtin_bswap32(part));
    rows_ += u16(value.size()) + value + u16(table);
    ++row_count_;
  }

  Order add_order(int district, int id, int carrier, int time) {
    Order order{district, id, skewed(1023, 3000), {}};
    for (int items = between(5, 15); items > 0; --items) {
      order.items.push_back({skewed(8191, 100000), between(1, 10), between(100, 10000) / 100.0});
    }
    add_row(kOrder, {1, district, id},
            varint(2 * order.customer) + varint(2 * carrier) + u8(order.items.size()) + u8(1) +
                varint(time));
    return order;
  }

  void add_line(const Order& order, size_t line, int time) {
    const Item& item = order.items[line];
    add_row(kOrderLine, {1, order.district, order.id, static_cast<int>(line) + 1},
            varint(2 * item.id) + varint(time) + real(item.quantity * item.price) + u8(2) +
                u8(item.quantity));
  }

  void new_order(int district) {
    const int id = ++places_[district].last_order;
    add_row(kNewOrder, {1, district, id}, std::string(12, ' '));
    const Order order = add_order(district, id, 0, time_);
    add_row(kOrderIndex, {1, district, order.customer, id}, u16(0));
    for (size_t line = 0; line < order.items.size(); ++line) {
      const double sold = std::floor(std::lognormal_distribution<>(4.3, 1.4)(random_));
      add_row(kStock, {1, order.items[line].id}, u16(between(10, 100)) + real(sold) + u16(0));
      add_line(order, line, 0);
    }
  }

  void payment(int district) {
    const int id = skewed(1023, 3000);
    const double amount = between(100, 500000) / 100.0;
    Place& warehouse = places_[0];
    Place& place = places_[district];
    add_row(kWarehouse, {1}, real(warehouse.year_to_date += amount) + warehouse.row);
    add_row(kDistrict, {1, district}, real(place.year_to_date += amount) + place.row);
    add_row(kCustomer, {1, district, id}, customer(district, id));
    if (between(1, 10) == 1) {
      add_row(kCustomer, {1, district + 100, id}, credit_history(district, id));
    }
    add_row(kHistory, {district, 1, id, district, 1, time_},
            real(amount) + padded(warehouse.name + "    " + place.name, 24));
  }

  void delivery() {
    const int carrier = between(1, 10);
    for (int district = 1; district <= 10; ++district) {
      const int id = ++places_[district].last_delivery;
      add_row(kDeletedNewOrder, {1, district, id}, "B");
      const Order order = add_order(district, id, carrier, time_ - between(20000, 22000));
      for (size_t line = 0; line < order.items.size(); ++line) add_line(order, line, time_);
      add_row(kCustomer, {1, district + 200, order.customer}, real(between(1, 500000) / 100.0));
    }
  }

  std::string transaction() {
    ++time_;
    rows_.clear();
    row_count_ = 0;
    // TPC-C's mix, without the 8 % that only read.
    const int kind = between(1, 92);
    if (kind <= 45) {
      new_order(between(1, 10));
    } else if (kind <= 88) {
      payment(between(1, 10));
    } else {
      delivery();
    }
    return u32(size_t{10} * time_) + u16(row_count_) + u32(rows_.size()) + rows_;
  }

  std::mt19937 random_;
  std::array<Place, 11> places_;
  std::map<std::pair<int, int>, std::string> customers_;
  int time_ = 50000;
  std::string rows_;  // Of the current transaction.
  size_t row_count_ = 0;
};

#endif  // WAN_TPCC_LOGS_H
